//! The runs of a scenario, and the words for its parts.

use conclave_config::program::words::listed;
use conclave_config::scenario::{Event, Fault, LIE_ALONE, Scenario};

use super::super::sides::Side;
use super::Run;

/// All that a report is made from.
pub(super) struct Results<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) sides: &'a [Side],
    /// By side, and then by round.
    pub(super) runs: &'a [Vec<Run>],
}

impl Results<'_> {
    pub(super) fn labels(&self) -> Vec<String> {
        self.sides.iter().map(|it| it.label.clone()).collect()
    }

    pub(super) fn site(&self, site: usize) -> &str {
        &self.scenario.sites[site].name
    }

    pub(super) fn event(&self, Event { member, fault, .. }: &Event) -> String {
        let who = member.map_or("the leader", |it| &self.scenario.members[it].name);
        match fault {
            Fault::Crashes => format!("{who} crashes"),
            Fault::IsCutOff => format!("{who} is cut off"),
            Fault::Lies(lie) if lie == LIE_ALONE => format!("{who} lies"),
            Fault::Lies(lie) => format!("{who} lies ({lie})"),
            Fault::Returns if member.is_none() => "the old leader returns".to_owned(),
            Fault::Returns => format!("{who} returns"),
        }
    }

    /// Each second that has events, with the words for them.
    pub(super) fn moments(&self) -> Vec<(usize, String)> {
        let together = self.scenario.events.chunk_by(|a, b| a.second == b.second);
        together
            .map(|events| {
                (events[0].second as usize, listed(events.iter().map(|it| self.event(it))))
            })
            .collect()
    }
}
