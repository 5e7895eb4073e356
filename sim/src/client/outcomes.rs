//! Reads the answer to a transaction as results of the history's operations.

use crate::history::{ClientAction, ClientResult, Operation};
use conclave_protocol::kv::{Answer, KeyValue, OperationResult};
use conclave_protocol::outcome::Outcome;

/// The answer to a transaction.
pub(super) struct Done {
    succeeded: bool,
    results: Vec<OperationResult>,
    refused: bool,
}

pub(super) fn found(outcome: &Outcome) -> Option<Done> {
    match outcome {
        Outcome::Executed(bytes) => match Answer::decode(bytes) {
            Ok(Answer::Done { succeeded, results }) => {
                Some(Done { succeeded, results, refused: false })
            }
            Ok(Answer::Refused(_)) | Err(_) => {
                Some(Done { succeeded: false, results: Vec::new(), refused: true })
            }
        },
        Outcome::Refused(_) => Some(Done { succeeded: false, results: Vec::new(), refused: true }),
        Outcome::Duplicate { .. } | Outcome::Opened { .. } => None,
    }
}

impl Done {
    /// Returns the result of the transaction's operation number `place`, which is `operation`.
    pub(super) fn of(&self, place: usize, operation: &Operation) -> ClientResult {
        if self.refused {
            return ClientResult::Refused;
        }
        let value = |entry: &Option<KeyValue>| entry.as_ref().map(|entry| entry.value.clone());
        match (&operation.action, self.results.get(place)) {
            (ClientAction::Put(_), Some(OperationResult::Put { .. })) => ClientResult::Put,
            (ClientAction::Get, Some(OperationResult::Get(entry))) => {
                ClientResult::Get(value(entry))
            }
            (ClientAction::Delete, Some(OperationResult::Delete { deleted })) => {
                ClientResult::Delete(*deleted)
            }
            (ClientAction::Swap { .. }, _) if self.succeeded => ClientResult::Swapped,
            (ClientAction::Swap { .. }, Some(OperationResult::Get(entry))) => {
                ClientResult::Kept(value(entry))
            }
            // The answer does not fit the operation. Checkers refuse this result for a put, a get and a swap.
            _ => ClientResult::Delete(true),
        }
    }
}
