//! No lost update: from cluster version 2 on, no read reports a revision that its key still has after a later write.
//! A compare with that revision would hold, and overwrite a value that its client never saw.

use super::{Check, Fact, Roles};
use conclave_protocol::kv::{Answer, Operation, OperationResult, Transaction};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeSet;

/// Judges each block once.
#[derive(Default)]
pub(super) struct Revisions {
    judged: Sequence,
}

impl Check for Revisions {
    fn name(&self) -> &'static str {
        "no lost update"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let Fact::Executed { replica, executed } = fact else { return Ok(()) };
        let height = executed.header.height;
        if !roles.is_sound(*replica)
            || height <= self.judged
            || !roles.epochs.is_governed(executed.header.epoch)
        {
            return Ok(());
        }
        self.judged = height;
        let mut read_at_this_height = BTreeSet::new();
        for (request, result) in executed.batch.requests.iter().zip(&executed.results) {
            let steps = request.operations().and_then(|it| steps(it, &result.outcome));
            for step in steps.unwrap_or_default() {
                match step {
                    (_, OperationResult::Get(Some(entry))) if entry.mod_revision == height => {
                        read_at_this_height.insert(entry.key);
                    }
                    (Operation::Put { key, .. }, _) if read_at_this_height.contains(&key) => {
                        return Err(format!(
                            "block {height} writes a key that it reported as of {height}"
                        ));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// The operations that a transaction ran, each with its result.
pub(super) fn steps(
    operations: &[u8],
    outcome: &[u8],
) -> Option<Vec<(Operation, OperationResult)>> {
    let Outcome::Executed(answer) = wire::decode(outcome, wire::FRAME_BYTES_MAX).ok()? else {
        return None;
    };
    let Answer::Done { succeeded, results } = Answer::decode(&answer).ok()? else { return None };
    let transaction: Transaction = wire::decode(operations, wire::FRAME_BYTES_MAX).ok()?;
    let branch = if succeeded { transaction.then } else { transaction.otherwise };
    Some(branch.into_iter().zip(results).collect())
}
