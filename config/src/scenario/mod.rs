//! The file of `conclave bench --scenario`, which describes a consortium, its load and its faults. `docs/reference/scenarios.md`
//! has its keys.
//!
//! Sites and members refer to each other by their positions in the lists of a [`Scenario`].

mod events;
mod load;

pub use events::{Event, Fault, HAS_LIED, LEADER, LIE_ALONE};
pub use load::{Application, CallStep, LoadEntry, Work};

use crate::error::ConfigError;
use crate::parse::document::{self, Section, SourceFile, shown};
use crate::parse::{name, nearest::nearest};
use crate::protocol::check_replicas;
use conclave_protocol::limits::REPLICAS_MAX;
use conclave_protocol::protocols::Protocol;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The most sites, groups of clients, entries of the load, and events.
const ITEMS_MAX: usize = 32;

/// The most keys of all clients. Each may take two of the 512 connections that a replica accepts.
const KEYS_MAX: u64 = 128;

/// A consortium, with what its clients do and what goes wrong.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// The file.
    pub path: PathBuf,
    /// The heading of the report.
    pub title: String,
    /// The length of the run with the events.
    pub seconds: u64,
    /// The places of members and clients.
    pub sites: Vec<Site>,
    /// The organizations, each with one replica. The first leads when the run with the events begins.
    pub members: Vec<Member>,
    /// The groups of clients.
    pub clients: Vec<Clients>,
    /// The module that the load calls.
    pub application: Option<Application>,
    /// The mix of requests.
    pub load: Vec<LoadEntry>,
    /// The faults, in the order of their seconds.
    pub events: Vec<Event>,
}

/// A place.
#[derive(Clone, Debug)]
pub struct Site {
    /// Its name.
    pub name: String,
    /// The bandwidth to all other sites together, in each direction; `None` if it is unlimited.
    pub mbit_per_second: Option<f64>,
    /// The round trip to each site, including itself.
    pub round_trips: Vec<Duration>,
}

/// An organization.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its name.
    pub name: String,
    /// The site of its replica.
    pub site: usize,
}

/// Clients of one member at one site.
#[derive(Clone, Debug)]
pub struct Clients {
    /// Their organization.
    pub member: usize,
    /// Their site.
    pub site: usize,
    /// The number of their signing keys.
    pub keys: usize,
    /// The entries of the load that they start in a second, all together; `None` if they run closed loops.
    pub rate: Option<f64>,
    /// The number of those loops.
    pub loops: usize,
}

impl Scenario {
    /// Reads a scenario that each of these protocols can run. `attacks` are the traitor's; `None` if it is not installed.
    ///
    /// # Errors
    /// When the file or its module cannot be read, or has a mistake.
    pub fn load(
        path: &Path,
        protocols: &[Protocol],
        attacks: Option<&[String]>,
    ) -> Result<Self, ConfigError> {
        let text = document::read(path)?;
        let source = SourceFile::new(path, &text);
        let table = source.parse()?;
        let keys =
            ["title", "seconds", "sites", "members", "clients", "application", "load", "events"];
        let file = Section::root(source, &table, &keys)?;
        let title = file.optional_string("title", "a text in quotes")?;
        let mut scenario = Self {
            path: path.to_owned(),
            title: title.unwrap_or("A consortium").to_owned(),
            seconds: file.optional_integer("seconds", 1..=300)?.unwrap_or(30),
            sites: sites(&file)?,
            application: load::application(&file)?,
            ..Self::default()
        };
        scenario.read_members(&file, protocols)?;
        scenario.read_clients(&file)?;
        scenario.load = load::entries(&file, &scenario)?;
        scenario.events = events::events(&file, &scenario, attacks)?;
        Ok(scenario)
    }

    /// The error for a mistake that shows only when the scenario runs.
    #[must_use]
    pub fn mistake(&self, line: Option<usize>, message: String) -> ConfigError {
        ConfigError::Invalid { path: self.path.clone(), line, message }
    }

    fn read_members(
        &mut self,
        file: &Section<'_>,
        protocols: &[Protocol],
    ) -> Result<(), ConfigError> {
        for member in filled(file, "members", &["name", "site"], REPLICAS_MAX)? {
            let name = new_name(&member, self.members.iter().map(|it| it.name.as_str()))?;
            if name == LEADER || name.contains(',') {
                let why =
                    format!("a member cannot be named {LEADER:?}, or have a comma in its name");
                return Err(member.error_at("name", why));
            }
            let site =
                self.site(&member)?.ok_or_else(|| member.missing("site", "a site's name"))?;
            self.members.push(Member { name, site });
        }
        let count = self.members.len();
        let checked = protocols.iter().try_for_each(|it| check_replicas(*it, count));
        checked.map_err(|why| file.error_at("members", format!("`members` has {count}; {why}")))
    }

    fn read_clients(&mut self, file: &Section<'_>) -> Result<(), ConfigError> {
        for group in
            filled(file, "clients", &["member", "site", "keys", "rate", "loops"], ITEMS_MAX)?
        {
            let member = self.member(&group, "member")?;
            let member = member.ok_or_else(|| group.missing("member", "a member's name"))?;
            let keys = group.optional_integer("keys", 1..=KEYS_MAX)?.unwrap_or(1);
            let rate = group.optional_number("rate", 1..=100_000)?;
            let loops = group.optional_integer("loops", keys..=1024)?;
            if rate.is_some() == loops.is_some() {
                return Err(group.error(
                    "these clients need either a `rate` a second, or a number of closed `loops`",
                ));
            }
            let site = self.site(&group)?.unwrap_or(self.members[member].site);
            let (keys, loops) = (keys as usize, loops.unwrap_or(0) as usize);
            self.clients.push(Clients { member, site, keys, rate, loops });
            if self.clients.iter().map(|it| it.keys as u64).sum::<u64>() > KEYS_MAX {
                return Err(group.error(format!("all clients together may have {KEYS_MAX} keys")));
            }
        }
        Ok(())
    }

    fn site(&self, section: &Section<'_>) -> Result<Option<usize>, ConfigError> {
        let names = Vec::from_iter(self.sites.iter().map(|it| it.name.as_str()));
        let name = section.optional_string("site", "a site's name in quotes")?;
        name.map(|name| position(section, "site", name, &names)).transpose()
    }

    fn member(&self, section: &Section<'_>, key: &str) -> Result<Option<usize>, ConfigError> {
        let name = section.optional_string(key, "a member's name in quotes")?;
        name.map(|name| position(section, key, name, &self.member_names())).transpose()
    }

    /// The names of the members, in their order.
    #[must_use]
    pub fn member_names(&self) -> Vec<&str> {
        self.members.iter().map(|it| it.name.as_str()).collect()
    }
}

/// Either of two sites may give their round trip.
fn sites(file: &Section<'_>) -> Result<Vec<Site>, ConfigError> {
    let sections = filled(file, "sites", &["name", "mbit_per_second", "round_trip_ms"], ITEMS_MAX)?;
    let mut names = Vec::new();
    for site in &sections {
        names.push(new_name(site, names.iter().map(String::as_str))?);
    }
    // The keys are spelled as the names are in this file, which may have accents apart from their letters.
    let keys = sections.iter().map(|it| it.string("name", "")).collect::<Result<Vec<_>, _>>()?;
    let given = |from: usize, to: usize| {
        let table = sections[from].optional_section("round_trip_ms", "`round_trip_ms`", &keys)?;
        table.map_or(Ok(None), |it| it.optional_number(keys[to], 0..=1000))
    };
    let round_trip = |from: usize, to: usize| {
        let (later, between) =
            (&sections[from.max(to)], format!("{} and {}", keys[from], keys[to]));
        let why = match (given(from, to)?, given(to, from)?) {
            (Some(one), Some(other)) if one != other => {
                format!("{between} give two round trips; keep one")
            }
            (Some(ms), _) | (_, Some(ms)) => return Ok(Duration::from_secs_f64(ms / 1000.0)),
            (None, None) if from == to => return Ok(Duration::ZERO),
            (None, None) => {
                format!("the round trip between {between} is missing; add it to `round_trip_ms`")
            }
        };
        Err(later.error_at("round_trip_ms", why))
    };
    let site = |(from, section): (usize, &Section<'_>)| {
        Ok(Site {
            name: names[from].clone(),
            mbit_per_second: section.optional_number("mbit_per_second", 1..=10_000)?,
            round_trips: (0..names.len())
                .map(|to| round_trip(from, to))
                .collect::<Result<_, _>>()?,
        })
    };
    sections.iter().enumerate().map(site).collect()
}

/// The tables of a list that must not be empty.
fn filled<'a>(
    file: &Section<'a>,
    key: &str,
    keys: &[&str],
    items_max: usize,
) -> Result<Vec<Section<'a>>, ConfigError> {
    let items = file.list(key, "this entry", keys, items_max)?;
    if items.is_empty() {
        let example = format!("{key} = [{{ {} = … }}]", keys[0]);
        return Err(
            file.error_at(key, format!("there is no entry in `{key}`; add one, as in {example}"))
        );
    }
    Ok(items)
}

/// The `name` of a table, which no earlier one has.
fn new_name<'a>(
    section: &Section<'_>,
    mut taken: impl Iterator<Item = &'a str>,
) -> Result<String, ConfigError> {
    let text = section.string("name", "a name in quotes")?;
    let refuse = |why| section.error_at("name", format!("the name {} {why}", shown(text)));
    let name = name::checked(text).map_err(|it| refuse(format!("is not valid; expected {it}")))?;
    if taken.any(|it| it == name) { Err(refuse("is already taken".to_owned())) } else { Ok(name) }
}

/// The place among `names` of the name that `key` has.
fn position(
    section: &Section<'_>,
    key: &str,
    name: &str,
    names: &[&str],
) -> Result<usize, ConfigError> {
    let canonical = name::canonical(name);
    names.iter().position(|it| *it == canonical).ok_or_else(|| {
        let advice = match nearest(name, names.iter().copied()) {
            _ if name.contains(|it: char| it.is_whitespace() && it != ' ') => {
                "it has a special space, as on web pages; type it again".to_owned()
            }
            Some(meant) => format!("did you mean {meant:?}?"),
            None => format!("expected one of: {}", names.join(", ")),
        };
        section.error_at(key, format!("`{key}` is {}; {advice}", shown(name)))
    })
}
