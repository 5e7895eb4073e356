//! Election Safety: at most one leader can be elected in a given term (Raft, Figure 3). A process that starts again
//! leads no term that it led before.

use super::super::{Check, Fact, Roles};
use conclave_protocol::types::Term;
use std::collections::BTreeMap;

/// The process that led each term.
#[derive(Default)]
pub(in super::super) struct ElectionSafety {
    leaders: BTreeMap<Term, (u16, u64)>,
}

impl Check for ElectionSafety {
    fn name(&self) -> &'static str {
        "election safety"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        let Fact::Leads { replica, boot, term, .. } = fact else { return Ok(()) };
        let (first, run) = *self.leaders.entry(*term).or_insert((*replica, *boot));
        if (first, run) == (*replica, *boot) {
            return Ok(());
        }
        Err(format!(
            "r{replica} leads term {term} in its {boot}. run, and r{first} did in its {run}."
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::roles;
    use super::*;

    #[test]
    fn a_second_leader_and_a_second_process_in_one_term_are_refused() {
        let mut check = ElectionSafety::default();
        let mut see = |replica, boot, term| {
            let term = Term(term);
            check.see(&Fact::Leads { replica, boot, term, now: 0 }, &roles(4, &[])).is_ok()
        };
        assert!(see(0, 1, 1) && see(0, 1, 1) && see(1, 1, 2));
        assert!(!see(2, 1, 2) && !see(1, 2, 2));
    }
}
