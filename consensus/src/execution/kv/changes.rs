//! Derives from a request and its result which keys it changed, without the state.

use super::{Answer, Operation, OperationResult, Transaction};
use crate::common::message::SignedRequest;
use crate::common::outcome::Outcome;
use crate::common::wire;

/// A change of one key by one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// A put wrote this version of the key.
    Put {
        /// Modifications since creation, from 1.
        version: u64,
        /// The value.
        value: Vec<u8>,
    },
    /// A delete removed the key, which existed.
    Delete,
}

impl KeyChange {
    /// The version that a put wrote; `None` for a delete.
    #[must_use]
    pub fn version(&self) -> Option<u64> {
        match self {
            Self::Put { version, .. } => Some(*version),
            Self::Delete => None,
        }
    }

    /// Whether the key was absent before this change.
    #[must_use]
    pub fn creates(&self) -> bool {
        self.version() == Some(1)
    }
}

/// The keys that a request changed, in the order of its operations. `result` is the encoding of its [`Outcome`].
/// A request that was refused, repeated or is not a transaction of the store changed none.
#[must_use]
pub fn changes(request: &SignedRequest, result: &[u8]) -> Vec<(Vec<u8>, KeyChange)> {
    let ran = || {
        let transaction: Transaction =
            wire::decode(request.operations()?, wire::FRAME_BYTES_MAX).ok()?;
        let Ok(Outcome::Executed(answer)) = wire::decode(result, wire::FRAME_BYTES_MAX) else {
            return None;
        };
        let Ok(Answer::Done { succeeded, results }) = Answer::decode(&answer) else { return None };
        let branch = if succeeded { transaction.then } else { transaction.otherwise };
        Some(branch.into_iter().zip(results))
    };
    let change = |ran| match ran {
        (Operation::Put { key, value }, OperationResult::Put { version }) => {
            Some((key, KeyChange::Put { version, value }))
        }
        (Operation::Delete { key }, OperationResult::Delete { deleted: true }) => {
            Some((key, KeyChange::Delete))
        }
        _ => None,
    };
    ran().into_iter().flatten().filter_map(change).collect()
}

/// As [`changes`], for one key.
#[must_use]
pub fn changes_of(key: &[u8], request: &SignedRequest, result: &[u8]) -> Vec<KeyChange> {
    let all = changes(request, result).into_iter();
    all.filter_map(|(changed, change)| (changed == key).then_some(change)).collect()
}
