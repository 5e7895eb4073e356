//! State equality: correct replicas at one height hold the same rows in every replicated table (state machine
//! replication: determinism of execution, OSDI'99 §2).
//!
//! [`super::checkpoints`] compares the state roots. This check does not rely on the state trie, and compares the rows.

use super::{Check, Fact, Roles};
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

/// A digest of all rows by height, and the replica that had it first.
#[derive(Default)]
pub(super) struct StateRoots {
    rows: BTreeMap<Sequence, (u128, u16)>,
}

impl Check for StateRoots {
    fn name(&self) -> &'static str {
        "state equality"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let Fact::Rows { replica, height, digest } = fact else { return Ok(()) };
        if !roles.is_sound(*replica) {
            return Ok(());
        }
        let (known, first) = self.rows.entry(*height).or_insert((*digest, *replica));
        if known != digest {
            return Err(format!("r{replica} and r{first} hold different rows at {height}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::roles;
    use super::*;

    #[test]
    fn different_rows_at_one_height_are_refused() {
        let roles = roles(4, &[]);
        let mut check = StateRoots::default();
        let rows =
            |replica, height, digest| Fact::Rows { replica, height: Sequence(height), digest };
        assert!(check.see(&rows(0, 7, 1), &roles).is_ok());
        assert!(check.see(&rows(1, 8, 2), &roles).is_ok());
        assert!(check.see(&rows(2, 7, 2), &roles).is_err());
    }
}
