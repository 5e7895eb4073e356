//! Locks and elections by the recipe of etcd's `concurrency` package, so that its clients and ours exclude each other.
//!
//! Replicas keep no state for locks. Each contender puts a key `NAME/LEASE` under a lease of its own: its [`Claim`]. The
//! key with the least create revision holds the lock, and every other contender waits until the key before its own is
//! removed. An election is a lock whose keys have values.
//!
//! The create revision of the holder's key is its [`FencingToken`], which rises from each holder to the next. The receipt
//! of the call that found the key to be the oldest proves the token to a [`Fence`], offline. Any client can get such a
//! receipt, so from cluster version 3 on a fence demands a [`TokenFile`], which the creator of the key has signed.

mod fence;
mod proven_call;
#[cfg(test)]
mod tests;

use conclave_crypto::SigningError;
use conclave_crypto::keys::SecretKey;

use self::proven_call::ProvenCall;
use crate::kv::Relation;
use crate::kv::call::{
    Bounds, Call, Compare, Delete, Entry, KeyRange, LeaseId, Op, OpResult, Put, PutLease, Range,
    Response, Revision, SortBy, Target, Txn,
};
use crate::receipt::{Receipt, VerifiedReceipt};

pub use crate::receipt::token_file::TokenFile;
pub use fence::{Fence, FencingToken, TokenError, VerifiedToken};

/// The key with which one contender waits for a lock, and then holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    name: Vec<u8>,
    key: Vec<u8>,
    lease: LeaseId,
}

/// The place of a [`Claim`] among those on its lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Its key is the oldest.
    Holds {
        /// The create revision of the key.
        token: Revision,
    },
    /// An older key exists.
    Waits {
        /// The create revision of the claim's own key.
        created: Revision,
        /// The newest of the older keys. Only its removal can make this claim the holder.
        predecessor: Vec<u8>,
    },
    /// Its key was deleted, or its lease has ended.
    Removed,
}

impl Claim {
    /// The claim of a lease on a lock. A lease can have only one claim on each lock.
    #[must_use]
    pub fn new(name: &[u8], lease: LeaseId) -> Self {
        let key = [name, format!("/{:x}", lease.0).as_bytes()].concat();
        Self { name: name.to_vec(), key, lease }
    }

    /// Its key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// The lease with which it ends.
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.lease
    }

    /// Sets the value of its key.
    #[must_use]
    pub fn put(&self, value: &[u8]) -> Put {
        Put { lease: PutLease::Attach(self.lease), ..Put::new(self.key.clone(), value) }
    }

    /// The call that creates the key and finds its [standing](Standing::of).
    #[must_use]
    pub fn enqueue(&self, value: &[u8]) -> Call {
        self.with_evidence(vec![self.newest(None).into(), self.put(value).into()])
    }

    /// The call that finds the [standing](Standing::of) of a key that was created at this revision.
    #[must_use]
    pub fn inspect(&self, created: Revision) -> Call {
        self.with_evidence(vec![self.newest(Some(created.previous())).into()])
    }

    /// The call that attaches the key to the lease again, if it is still the one that was created at this revision. A
    /// put that names no lease detaches it, and it would then block the lock for ever.
    #[must_use]
    pub fn reattach(&self, created: Revision) -> Call {
        let put = Put { value: None, ..self.put(b"") };
        self.only_if(Relation::Equal, Target::CreateRevision(created.0.cast_signed()), put.into())
    }

    /// The call that deletes the key if the end of the lease would not. An attached key is left to the lease, so that
    /// the lock passes on in the revision that removes the lease's other keys.
    #[must_use]
    pub fn delete_if_detached(&self) -> Call {
        let delete = Delete::new(KeyRange::key(self.key()));
        self.only_if(Relation::NotEqual, Target::Lease(self.lease.0.cast_signed()), delete.into())
    }

    fn only_if(&self, relation: Relation, target: Target, operation: Op) -> Call {
        let compares = vec![Compare { keys: KeyRange::key(self.key()), relation, target }];
        Txn { compares, then: vec![operation], otherwise: Vec::new() }.into()
    }

    fn with_evidence(&self, mut then: Vec<Op>) -> Call {
        then.extend(evidence(&self.name, &self.key));
        Txn { then, ..Txn::default() }.into()
    }

    /// Reads the newest key of the lock that was created at `max` or before.
    fn newest(&self, max: Option<Revision>) -> Range {
        let created = Bounds { min: None, max };
        Range { descending: true, keys_only: true, created, ..holder(&self.name) }
    }
}

impl Standing {
    /// Reads the response to [`Claim::enqueue`] or [`Claim::inspect`]; `None` if it is not one.
    #[must_use]
    pub fn of(response: &Response) -> Option<Self> {
        let Response::Op(OpResult::Txn(txn)) = response else { return None };
        let [predecessor, .., oldest, own] = txn.results.as_slice() else { return None };
        let Some(own) = first_entry(own) else { return Some(Self::Removed) };
        if first_entry(oldest) == Some(own) {
            return Some(Self::Holds { token: own.create_revision });
        }
        // Without a predecessor, the key is not the one that we created: somebody deleted it and put it again.
        Some(first_entry(predecessor).map_or(Self::Removed, |predecessor| Self::Waits {
            created: own.create_revision,
            predecessor: predecessor.key.clone(),
        }))
    }
}

/// The keys of all claims on a lock.
#[must_use]
pub fn claims(name: &[u8]) -> KeyRange {
    KeyRange::prefix([name, b"/"].concat())
}

/// Reads the entry of the holder of a lock, or of the leader of an election.
#[must_use]
pub fn holder(name: &[u8]) -> Range {
    Range { sort_by: SortBy::CreateRevision, limit: 1, ..Range::new(claims(name)) }
}

/// The name of the lock that the request of a receipt claims. Only a [`Fence`] tells whether the claim held it.
#[must_use]
pub fn claimed_in(receipt: &VerifiedReceipt) -> Option<Vec<u8>> {
    Some(ProvenCall::of(receipt)?.lock()?.to_vec())
}

/// The text that a holder presents to fences: a [`TokenFile`] of these receipts, signed with `key`. Before cluster
/// version 3 it is the bare receipt `held`, because fences of earlier releases read nothing else.
///
/// # Errors
/// When an external key does not sign.
pub fn token_text(
    created: Receipt,
    held: Receipt,
    key: &SecretKey,
) -> Result<String, SigningError> {
    if ProvenCall::of_own(&held).is_some_and(|call| call.stamp.is_some()) {
        Ok(TokenFile::try_sign(created, held, key)?.to_json())
    } else {
        Ok(held.to_json())
    }
}

/// The reads with which each call of a claim ends: the oldest key of the lock, and the claim's own. They are equal if,
/// and only if, the claim holds the lock.
pub fn evidence(name: &[u8], key: &[u8]) -> [Op; 2] {
    [holder(name), Range::new(KeyRange::key(key))]
        .map(|range| Range { keys_only: true, ..range }.into())
}

fn first_entry(result: &OpResult) -> Option<&Entry> {
    match result {
        OpResult::Range(range) => range.entries.first(),
        OpResult::Put(_) | OpResult::Delete(_) | OpResult::Txn(_) => None,
    }
}
