//! Derives from a request and its result which keys it changed, without the state.

use super::applications;
use super::kv::call::{
    Call, Implied, LeaseId, LeaseResponse, Op, OpResult, PutLease, PutResult, Reply, Response,
};
use super::kv::{Answer, Operation, OperationResult, Transaction};
use crate::outcome::Outcome;
use crate::request::SignedRequest;
use crate::{governance, wire};
use serde_bytes::ByteBuf;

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

/// The keys and leases that one request has changed.
#[derive(Default)]
pub struct Effects {
    /// The keys, each with its change, in order.
    pub changes: Vec<(Vec<u8>, KeyChange)>,
    /// The lease that each of the first changes names. The others name none.
    pub leases: Vec<PutLease>,
    /// The leases that a replica's vote has ended.
    pub expired: Vec<LeaseId>,
}

impl From<Vec<(Vec<u8>, KeyChange)>> for Effects {
    fn from(changes: Vec<(Vec<u8>, KeyChange)>) -> Self {
        Self { changes, ..Self::default() }
    }
}

/// The keys that a request changed, in the order of its operations. `result` is the encoding of its [`Outcome`].
/// A request that was refused, repeated or does not concern the store changed none.
#[must_use]
pub fn changes(request: &SignedRequest, result: &[u8]) -> Vec<(Vec<u8>, KeyChange)> {
    effects(request, result).changes
}

/// As [`changes`], with what the request did to leases.
pub fn effects(request: &SignedRequest, result: &[u8]) -> Effects {
    let (Some(operations), Ok(Outcome::Executed(answer))) =
        (request.operations(), wire::decode(result, wire::FRAME_BYTES_MAX))
    else {
        return Effects::default();
    };
    of_tagged(operations, &answer).unwrap_or_else(|| of_transaction(operations, &answer).into())
}

/// As [`changes`], for one key.
#[must_use]
pub fn changes_of(key: &[u8], request: &SignedRequest, result: &[u8]) -> Vec<KeyChange> {
    let all = changes(request, result).into_iter();
    all.filter_map(|(changed, change)| (changed == key).then_some(change)).collect()
}

fn of_transaction(operations: &[u8], answer: &[u8]) -> Vec<(Vec<u8>, KeyChange)> {
    let (Ok(transaction), Ok(Answer::Done { succeeded, results })) =
        (wire::decode::<Transaction>(operations, wire::FRAME_BYTES_MAX), Answer::decode(answer))
    else {
        return Vec::new();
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
    let branch = if succeeded { transaction.then } else { transaction.otherwise };
    branch.into_iter().zip(results).filter_map(change).collect()
}

/// The changes of a request that is not a transaction; `None` if its result tells of none.
pub fn of_tagged(operations: &[u8], answer: &[u8]) -> Option<Effects> {
    of_call(operations, answer)
        .or_else(|| of_application(answer).map(Effects::from))
        .or_else(|| of_recovery(operations, answer).map(Effects::from))
}

/// The keys that a part of a recovery created.
fn of_recovery(operations: &[u8], answer: &[u8]) -> Option<Vec<(Vec<u8>, KeyChange)>> {
    let (governance::Reply::Recovered { left_out, .. }, governance::Operation::Recover(part)) =
        (governance::Reply::decode(answer)?, governance::Operation::decode(operations)?)
    else {
        return None;
    };
    let created = |(key, value)| (key, KeyChange::Put { version: 1, value });
    Some(part.written(&left_out).map(created).collect())
}

/// The changes that a call or a deployment of an application lists in its result.
fn of_application(answer: &[u8]) -> Option<Vec<(Vec<u8>, KeyChange)>> {
    let answer = match governance::Reply::decode(answer) {
        Some(governance::Reply::Deployed { answer, .. }) => answer,
        _ => applications::Answer::decode(answer)?,
    };
    let change = |applications::Write { key, put }| match put {
        Some((version, value)) => (key, KeyChange::Put { version, value: value.into_vec() }),
        None => (key, KeyChange::Delete),
    };
    Some(answer.writes.into_iter().map(change).collect())
}

/// The changes of a request whose result begins with [`Implied`] changes. Such a request changes a key at most once, so
/// its puts come first here and its deletes after them.
fn of_call(operations: &[u8], answer: &[u8]) -> Option<Effects> {
    let Implied { removed, kept } = Implied::of(answer)?;
    let mut effects = Effects::default();
    match (Call::decode(operations), Reply::decode(answer)) {
        (Ok(Call::Op(op)), Ok(Ok(Reply { response: Response::Op(result), .. }))) => {
            let mut kept = kept.into_iter().map(ByteBuf::into_vec);
            for ran in op.ran(&result) {
                if let (Op::Put(put), &OpResult::Put(PutResult { version, .. })) = ran {
                    let value = put.value.clone().or_else(|| kept.next()).unwrap_or_default();
                    effects.changes.push((put.key.clone(), KeyChange::Put { version, value }));
                    effects.leases.push(put.lease);
                }
            }
        }
        (_, Ok(Ok(Reply { response: Response::Lease(LeaseResponse::Ended(leases)), .. }))) => {
            effects.expired = leases;
        }
        _ => {}
    }
    effects.changes.extend(removed.into_iter().map(|key| (key.into_vec(), KeyChange::Delete)));
    Some(effects)
}
