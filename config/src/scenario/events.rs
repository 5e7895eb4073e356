//! The faults of a scenario.

use super::{ITEMS_MAX, Scenario, position};
use crate::error::ConfigError;
use crate::parse::document::Section;

/// The word by which an event strikes whichever member leads at that time.
pub const LEADER: &str = "leader";

/// The lie of a leader that confirms writes, and tells no other replica.
pub const LIE_ALONE: &str = "alone";

/// The words that a traitor logs with its first lie.
pub const HAS_LIED: &str = "the traitor has begun to lie";

const FAULTS: [&str; 4] = ["crashes", "cut_off", "lies", "returns"];

/// Something that happens to a member.
#[derive(Clone, Debug)]
pub struct Event {
    /// Its time, from the start of the run.
    pub second: u64,
    /// The member. `None` is the one that leads, or for a return, each that was struck as the leader.
    pub member: Option<usize>,
    /// The failure that begins or ends.
    pub fault: Fault,
}

/// A failure of a member, or its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Its replica is killed.
    Crashes,
    /// No packet reaches or leaves its replica.
    IsCutOff,
    /// Its replica begins this attack of the traitor, or [`LIE_ALONE`].
    Lies(String),
    /// Its replica runs, is connected, and is correct again.
    Returns,
}

pub(super) fn events(
    file: &Section<'_>,
    scenario: &Scenario,
    attacks: Option<&[String]>,
) -> Result<Vec<Event>, ConfigError> {
    let (keys, mut events) = ([&["second", "how"][..], &FAULTS].concat(), Vec::<Event>::new());
    let names = [scenario.member_names(), vec![LEADER]].concat();
    for section in file.list("events", "this entry", &keys, ITEMS_MAX)? {
        let key = section.one_of(&FAULTS)?;
        let member =
            position(&section, key, section.string(key, "a member's name in quotes")?, &names)?;
        let fault = match key {
            "lies" => Fault::Lies(lie(&section, attacks)?),
            _ if section.has("how") => {
                return Err(section.error_at("how", "only `lies` has a `how`"));
            }
            "crashes" => Fault::Crashes,
            "cut_off" => Fault::IsCutOff,
            _ => Fault::Returns,
        };
        let second = section.integer("second", 0..=300)?;
        let event =
            Event { second, member: (member < scenario.members.len()).then_some(member), fault };
        check(&event, &events, scenario.seconds).map_err(|why| section.error(why))?;
        events.push(event);
    }
    Ok(events)
}

fn lie(section: &Section<'_>, attacks: Option<&[String]>) -> Result<String, ConfigError> {
    let missing = "a lie needs the program conclave-traitor, which is installed with conclave-node";
    let attacks = attacks.ok_or_else(|| section.error(missing))?.iter().map(String::as_str);
    let lies = Vec::from_iter([LIE_ALONE].into_iter().chain(attacks));
    let how = section.optional_string("how", "the name of a lie in quotes")?.unwrap_or(LIE_ALONE);
    Ok(lies[position(section, "how", how, &lies)?].to_owned())
}

/// Refuses an event that cannot follow the earlier ones.
fn check(event: &Event, earlier: &[Event], seconds: u64) -> Result<(), &'static str> {
    let own = earlier.iter().filter(|it| it.member == event.member).map(|it| &it.fault);
    let present = Vec::from_iter(own.rev().take_while(|it| **it != Fault::Returns));
    // Any member may be the leader.
    let tells_another_lie = earlier.iter().any(|it| {
        matches!(it.fault, Fault::Lies(_))
            && it.fault != event.fault
            && it.member.zip(event.member).is_none_or(|(one, other)| one == other)
    });
    Err(match event.fault {
        _ if event.second >= seconds => {
            "this event comes after the end of the run; raise `seconds`"
        }
        _ if earlier.last().is_some_and(|it| it.second > event.second) => {
            "this event comes before the one above it; list them in the order of their seconds"
        }
        Fault::Returns if present.is_empty() => {
            "this member cannot return, since no event has struck it by this name"
        }
        Fault::Returns if present.contains(&&Fault::Lies(LIE_ALONE.to_owned())) => {
            "a member that has confirmed writes alone cannot return, since its ledger has forked"
        }
        Fault::Lies(_) if tells_another_lie => "a member can tell only one kind of lie in a run",
        Fault::Crashes | Fault::IsCutOff | Fault::Lies(_)
            if event.member.is_some() && present.contains(&&Fault::Crashes) =>
        {
            "this member has crashed; let it return first"
        }
        Fault::Crashes | Fault::IsCutOff | Fault::Lies(_) | Fault::Returns => return Ok(()),
    })
}
