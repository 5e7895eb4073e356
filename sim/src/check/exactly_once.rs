//! Exactly once: a request, named by client, session and number, is executed once, whoever sends it and however often
//! (OSDI'99 §4.1: replies are resent, requests are not executed again).

use super::{Check, Fact, Roles};
use conclave_protocol::governance::Operation;
use conclave_protocol::message::RequestKey;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::Sequence;
use conclave_protocol::{tagged, wire};
use std::collections::{BTreeMap, BTreeSet};

/// The height and the index at which each request was executed.
#[derive(Default)]
pub(super) struct ExactlyOnce {
    executed: BTreeMap<RequestKey, (Sequence, u32)>,
    /// The refusals. A session may remember one, like any other result.
    refused: BTreeSet<(RequestKey, Sequence, u32)>,
    /// Blocks up to here were judged.
    judged: Sequence,
}

impl Check for ExactlyOnce {
    fn name(&self) -> &'static str {
        "exactly once"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let Fact::Executed { replica, executed, .. } = fact else { return Ok(()) };
        let height = executed.header.height;
        if !roles.is_sound(*replica) || height <= self.judged {
            return Ok(());
        }
        self.judged = height;
        for (index, (key, result)) in (0u32..).zip(executed.keys.iter().zip(&executed.results)) {
            let outcome = wire::decode::<Outcome>(&result.outcome, wire::FRAME_BYTES_MAX)
                .map_err(|_| format!("block {height} holds a result that is no outcome"))?;
            let request = &executed.batch.requests[index as usize];
            // A replica's notices and votes have no session, because executing them again changes nothing.
            let operation = request.operations().and_then(Operation::decode);
            if matches!(operation, Some(Operation::Notice(_))) || request.has_tag(tagged::LEASES) {
                continue;
            }
            match outcome {
                Outcome::Executed(_) => {
                    if let Some((before, _)) = self.executed.insert(*key, (height, index)) {
                        return Err(format!(
                            "number {} of session {} was executed at {before} and at {height}",
                            key.number, key.session
                        ));
                    }
                }
                Outcome::Duplicate { height: before, index: original } => {
                    if self.executed.get(key) != Some(&(before, original))
                        && (self.executed.contains_key(key)
                            || !self.refused.contains(&(*key, before, original)))
                    {
                        return Err(format!(
                            "block {height} calls a request a duplicate of number {original} in block {before}, which is another"
                        ));
                    }
                }
                Outcome::Refused(_) => _ = self.refused.insert((*key, height, index)),
                Outcome::Opened { .. } => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{block, executed, roles};
    use super::*;

    #[test]
    fn a_second_execution_is_refused_but_the_same_block_on_another_replica_is_not() {
        let roles = roles(4, &[]);
        let mut check = ExactlyOnce::default();
        let first = block(1, &[(0, 1)]);
        assert!(check.see(&executed(0, &first), &roles).is_ok());
        assert!(check.see(&executed(1, &first), &roles).is_ok());
        assert!(check.see(&executed(0, &block(2, &[(0, 2)])), &roles).is_ok());
        assert!(check.see(&executed(0, &block(3, &[(0, 1)])), &roles).is_err());
    }
}
