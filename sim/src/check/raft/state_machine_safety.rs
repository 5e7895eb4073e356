//! State Machine Safety: if a server has applied a log entry at a given index to its state machine, no other server
//! will ever apply a different log entry for the same index (Raft, Figure 3). The check also refuses that a replica
//! halts.

use super::super::{Check, Fact, Roles};
use conclave_crypto::digest::Digest;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

/// The term and the batch of the entry that was applied at each index.
#[derive(Default)]
pub(in super::super) struct StateMachineSafety {
    applied: BTreeMap<Sequence, (Vec<u8>, Digest)>,
}

impl Check for StateMachineSafety {
    fn name(&self) -> &'static str {
        "state machine safety"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        match fact {
            Fact::Decided { replica, committed } => {
                let entry = (committed.proof.clone(), committed.batch.digest());
                let known = self.applied.entry(committed.sequence).or_insert_with(|| entry.clone());
                if *known == entry {
                    return Ok(());
                }
                Err(format!("r{replica} applies another entry {}", committed.sequence))
            }
            Fact::Halted { replica, reason } => Err(format!("r{replica} stops: {reason}")),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::roles;
    use super::*;
    use conclave_protocol::decision::Committed;
    use conclave_protocol::message::Batch;
    use conclave_protocol::types::Epoch;
    use std::sync::Arc;

    #[test]
    fn two_committed_entries_of_different_terms_at_one_index_are_refused() {
        let mut check = StateMachineSafety::default();
        let mut see = |replica, term| {
            let (sequence, epoch, batch) = (Sequence(1), Epoch(0), Arc::new(Batch::null()));
            let committed = Committed { sequence, epoch, batch, proof: vec![term] };
            check.see(&Fact::Decided { replica, committed: &committed }, &roles(4, &[])).is_ok()
        };
        assert!(see(0, 1) && see(1, 1));
        assert!(!see(2, 2));
    }
}
