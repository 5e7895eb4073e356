//! Reads the facts about a claim from the call in a receipt.

use super::{evidence, first_entry};
use crate::kv::call::{Call, Entry, Implied, Op, OpResult, Reply, Response, Revision};
use crate::kv::stamp;
use crate::outcome::Outcome;
use crate::receipt::{Receipt, VerifiedReceipt};
use crate::request::RequestBody;
use crate::types::Sequence;
use crate::wire;
use conclave_crypto::mistake;

/// An operation on keys that ran, with its result.
pub(super) struct ProvenCall {
    op: Op,
    result: OpResult,
    /// The revision of the store after it.
    revision: Revision,
    /// The height in its `stamp`. A claim's call has one if, and only if, it ran in cluster version 3 or later.
    pub(super) stamp: Option<Sequence>,
}

impl ProvenCall {
    /// The call in a receipt; `None` if it has another request, or the call was refused.
    pub(super) fn of(receipt: &VerifiedReceipt) -> Option<Self> {
        let RequestBody::Submit { operations, .. } = &receipt.request.body else { return None };
        Self::decode(operations, &receipt.outcome)
    }

    /// As [`Self::of`], for a receipt that the caller's own session has proven.
    pub(super) fn of_own(receipt: &Receipt) -> Option<Self> {
        let outcome = wire::decode(&receipt.result, wire::FRAME_BYTES_MAX).ok()?;
        Self::decode(receipt.request.operations()?, &outcome)
    }

    /// The name of the lock, if the call is a claim on one.
    pub(super) fn lock(&self) -> Option<&[u8]> {
        let (Op::Txn(txn), OpResult::Txn(ran)) = (&self.op, &self.result) else { return None };
        let [Op::Range(claims), _] = txn.branch(ran.succeeded).last_chunk()? else { return None };
        claims.keys.from.strip_suffix(b"/").filter(|name| self.evidence(name).is_some())
    }

    /// The oldest entry of the lock and the claim's own, if the call ends with exactly the reads of [`evidence`]. With a
    /// filter on revisions or a narrower range, any waiter could show its key as the oldest.
    pub(super) fn evidence(&self, name: &[u8]) -> Option<[Option<&Entry>; 2]> {
        let (Op::Txn(txn), OpResult::Txn(ran)) = (&self.op, &self.result) else { return None };
        let branch = txn.branch(ran.succeeded);
        let Op::Range(own) = branch.last()? else { return None };
        if !branch.ends_with(&evidence(name, own.keys.single()?)) && !mistake!("token-of-any-reads")
        {
            return None;
        }
        Some(ran.results.last_chunk()?.each_ref().map(first_entry))
    }

    /// Whether the call put this key at this revision. Only one request writes at each revision, but every read until
    /// the next write names it too.
    pub(super) fn has_put(&self, key: &[u8], revision: Revision) -> bool {
        let ran = self.op.ran(&self.result);
        (self.revision == revision || mistake!("any-put-passes-for-creation"))
            && ran.iter().any(|(op, _)| matches!(op, Op::Put(put) if put.key == key))
    }

    fn decode(operations: &[u8], outcome: &Outcome) -> Option<Self> {
        let Outcome::Executed(bytes) = outcome else { return None };
        let Call::Op(op) = Call::decode(operations).ok()? else { return None };
        let Reply { revision, response } = Reply::decode(bytes).ok()?.ok()?;
        let Response::Op(result) = response else { return None };
        let stamp = stamp::read(&Implied::of(bytes)?, &op, &result);
        Some(Self { op, result, revision, stamp })
    }
}
