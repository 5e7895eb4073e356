//! The requests of a scenario's clients, and the application that they call.

use super::{ITEMS_MAX, Scenario, filled, position};
use crate::bounded;
use crate::error::ConfigError;
use crate::parse::document::{FILE_BYTES_MAX, Section};
use serde::de::IgnoredAny;

/// The kinds of entries. Each is the key that gives its weight.
const KINDS: [&str; 4] = ["puts", "reads", "receipts", "calls"];

/// A module, which the owners deploy before the load begins.
#[derive(Clone, Debug)]
pub struct Application {
    /// Its name.
    pub name: String,
    /// The bytes of the module.
    pub module: Vec<u8>,
    /// The JSON of its setup.
    pub setup: String,
    /// Its line in the file.
    pub line: Option<usize>,
}

/// One kind of request in the mix.
#[derive(Clone, Debug)]
pub struct LoadEntry {
    /// How often a client chooses it, relative to the others.
    pub weight: u64,
    /// The only member whose clients choose it; `None` for all.
    pub by: Option<usize>,
    /// Its requests.
    pub work: Work,
    /// Its line in the file.
    pub line: Option<usize>,
}

/// The requests of one entry.
#[derive(Clone, Debug)]
pub enum Work {
    /// A put of so many bytes under a new key.
    Put(usize),
    /// A linearizable read of so many bytes.
    Read(usize),
    /// A put of so many bytes, with its receipt.
    Receipt(usize),
    /// Calls, each of which is sent when the one before has its result.
    Calls(Vec<CallStep>),
}

/// A call of the application. In `json` and `about`, `{n}` stands for a number that only the steps of one entry share.
#[derive(Clone, Debug)]
pub struct CallStep {
    /// The group of clients that sends it; `None` for the client that has chosen the entry.
    pub clients: Option<usize>,
    /// The input.
    pub json: String,
    /// The secret fields.
    pub wrap: Vec<String>,
    /// The subject of their envelopes.
    pub about: String,
    /// The members that can read them.
    pub sealed_for: Vec<usize>,
    /// Its line in the file.
    pub line: Option<usize>,
}

impl LoadEntry {
    /// Whether the clients of this member choose it.
    #[must_use]
    pub fn is_for(&self, member: usize) -> bool {
        self.by.is_none_or(|it| it == member)
    }
}

pub(super) fn application(file: &Section<'_>) -> Result<Option<Application>, ConfigError> {
    let keys = ["name", "module", "setup"];
    let Some(it) = file.optional_section("application", "`application`", &keys)? else {
        return Ok(None);
    };
    let path = it.path("module", it.string("module", "the path of a .wasm file")?)?;
    let module = bounded::read_file(&path, FILE_BYTES_MAX)
        .map_err(|why| it.error_at("module", format!("cannot read {}: {why}", path.display())))?;
    let name = it.string("name", "the application's name in quotes")?.to_owned();
    let setup = if it.has("setup") { json(&it, "setup")? } else { "null".to_owned() };
    Ok(Some(Application { name, module, setup, line: it.line_number("module") }))
}

pub(super) fn entries(
    file: &Section<'_>,
    scenario: &Scenario,
) -> Result<Vec<LoadEntry>, ConfigError> {
    let sections =
        filled(file, "load", &[&KINDS[..], &["bytes", "by", "steps"]].concat(), ITEMS_MAX)?;
    let entries = sections.iter().map(|it| entry(it, scenario)).collect::<Result<Vec<_>, _>>()?;
    let idle =
        scenario.clients.iter().find(|group| !entries.iter().any(|it| it.is_for(group.member)));
    let why = if let Some(group) = idle {
        format!(
            "`load` has no entry for the clients of {}; add one",
            scenario.members[group.member].name
        )
    } else if entries.iter().all(|it| matches!(it.work, Work::Read(_))) {
        "`load` has only reads, and the report compares writes; add puts, receipts or calls"
            .to_owned()
    } else {
        return Ok(entries);
    };
    Err(file.error_at("load", why))
}

fn entry(section: &Section<'_>, scenario: &Scenario) -> Result<LoadEntry, ConfigError> {
    let kind = section.one_of(&KINDS)?;
    let unfit = if kind == "calls" { "bytes" } else { "steps" };
    if section.has(unfit) {
        return Err(section.error_at(unfit, format!("{kind} have no `{unfit}`; remove that")));
    }
    let bytes = section.optional_integer("bytes", 0..=1 << 20)?.unwrap_or(512) as usize;
    let work = match kind {
        "puts" => Work::Put(bytes),
        "reads" => Work::Read(bytes),
        "receipts" => Work::Receipt(bytes),
        _ if scenario.application.is_none() => {
            return Err(section.error("calls need an `application` with its `name` and `module`"));
        }
        _ => {
            let steps = filled(
                section,
                "steps",
                &["json", "by", "wrap", "about", "sealed_for"],
                ITEMS_MAX,
            )?;
            Work::Calls(steps.iter().map(|it| step(it, scenario)).collect::<Result<_, _>>()?)
        }
    };
    let by = sender(section, scenario)?.map(|group| scenario.clients[group].member);
    Ok(LoadEntry {
        weight: section.integer(kind, 1..=1_000_000)?,
        by,
        work,
        line: section.line_number(kind),
    })
}

fn step(section: &Section<'_>, scenario: &Scenario) -> Result<CallStep, ConfigError> {
    let wrap = section.strings("wrap", "a list of fields, as in [\"rate\"]")?;
    let readers = section.strings("sealed_for", "a list of members, as in [\"acme\"]")?;
    let given = [!wrap.is_empty(), !readers.is_empty(), section.has("about")];
    if given.contains(&true) && (given.contains(&false) || !section.has("by")) {
        return Err(section
            .error("a step with a secret field needs `by`, `wrap`, `about` and `sealed_for`"));
    }
    let readers =
        readers.iter().map(|it| position(section, "sealed_for", it, &scenario.member_names()));
    Ok(CallStep {
        clients: sender(section, scenario)?,
        json: json(section, "json")?,
        wrap,
        line: section.line_number("json"),
        about: section.optional_string("about", "a text in quotes")?.unwrap_or_default().to_owned(),
        sealed_for: readers.collect::<Result<_, _>>()?,
    })
}

/// The first group of clients of the member that `by` names.
fn sender(section: &Section<'_>, scenario: &Scenario) -> Result<Option<usize>, ConfigError> {
    let Some(member) = scenario.member(section, "by")? else { return Ok(None) };
    let group = scenario.clients.iter().position(|it| it.member == member);
    let why = format!("{} has no clients; add some to `clients`", scenario.members[member].name);
    group.map(Some).ok_or_else(|| section.error_at("by", why))
}

fn json(section: &Section<'_>, key: &str) -> Result<String, ConfigError> {
    let text = section.string(key, "JSON in single quotes, as in '{\"number\":7}'")?;
    match serde_json::from_str(&text.replace("{n}", "100")) {
        Ok(IgnoredAny) => Ok(text.to_owned()),
        Err(why) => Err(section.error_at(key, format!("`{key}` is not JSON: {why} of that text"))),
    }
}
