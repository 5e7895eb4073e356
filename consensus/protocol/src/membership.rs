//! The members of a cluster, with their organizations and keys, and the genesis that they agreed on.
//!
//! A [`Membership`] is in force for a whole epoch. Its digest stands in every block header, so a
//! change of members is proven by the chain itself.

use crate::quorum::{Faults, Quorums};
use crate::types::{Epoch, ReplicaId};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::keys::PublicKey;
use serde::{Deserialize, Serialize};

/// One replica as the cluster knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its index; stable for its life.
    pub id: ReplicaId,
    /// The organization that runs it.
    pub organization: String,
    /// Its ed25519 key: signs votes and authenticates its connections.
    pub key: PublicKey,
    /// Where its peers reach it: `host:port`.
    pub address: String,
    /// Where clients reach it: `host:port`. Part of the membership, so that a client needs nothing
    /// but the genesis, and learns of changes by the same proof as replicas do.
    pub client_address: String,
}

/// The replicas of one epoch, sorted by id.
///
/// Invariants: 1 ≤ n ≤ 1,000 with distinct ids, keys and addresses (n ≥ 4 is asked of a PBFT
/// genesis where it is parsed).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The epoch this membership is in force for.
    pub epoch: Epoch,
    /// The index, in `members`, of the primary of view 0: `(first + view) mod n`.
    pub first: u64,
    /// The replicas, sorted by id.
    pub members: Vec<Member>,
}

impl Membership {
    /// Quorum sizes of these members where replicas may lie. Code that serves every protocol asks
    /// [`Genesis::sizes`] or the members' keys, which know the fault model.
    #[must_use]
    pub fn sizes(&self) -> Quorums {
        Faults::Byzantine.of(self.members.len())
    }

    /// The member of this id.
    #[must_use]
    pub fn member(&self, id: ReplicaId) -> Option<&Member> {
        self.members.binary_search_by_key(&id, |m| m.id).ok().map(|i| &self.members[i])
    }

    /// Whether this id takes part.
    #[must_use]
    pub fn contains(&self, id: ReplicaId) -> bool {
        self.member(id).is_some()
    }

    /// The member that holds this key.
    #[must_use]
    pub fn by_key(&self, key: &PublicKey) -> Option<&Member> {
        self.members.iter().find(|m| m.key == *key)
    }

    /// The ids in order.
    pub fn ids(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.members.iter().map(|m| m.id)
    }

    /// The digest of the members' ids, organizations, keys and addresses, which block headers carry. It leaves out the
    /// epoch and the first primary, because a Rejoin begins an epoch with the same members. Members that replace others
    /// are named by a [`membership_change_digest`] instead.
    #[must_use]
    pub fn digest(&self) -> Digest {
        digest("membership", &[&crate::wire::encode(&self.members)])
    }
}

/// The digest by which headers name members that replace others. It covers the digest of the members before them, so
/// that a proof of a later epoch's members cannot leave out a change.
#[must_use]
pub fn membership_change_digest(before: &Digest, members: &[Member]) -> Digest {
    digest("membership-change", &[before.as_bytes(), &crate::wire::encode(members)])
}

/// The limits that all replicas of a cluster share. They come from genesis and are part of the cluster id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Sequences between fixed checkpoints (K of OSDI'99 §4.3).
    pub checkpoint_interval: u64,
    /// Width of the window (L = 2K of OSDI'99 §4.3).
    pub window: u64,
    /// Proposals a primary keeps in flight.
    pub in_flight_max: u64,
    /// Requests in a batch.
    pub batch_requests_max: u32,
    /// Bytes of a batch.
    pub batch_bytes_max: u32,
    /// Bytes of a signed request.
    pub request_bytes_max: u32,
    /// Bytes of a key.
    pub key_bytes_max: u32,
    /// Bytes of a value.
    pub value_bytes_max: u32,
    /// Base of the view-change timeout, milliseconds.
    pub view_change_timeout_ms: u64,
    /// A fresh proposal's timestamp may differ from the receiver's clock by this, milliseconds.
    pub clock_window_ms: u64,
    /// The least time between two accepted Rejoins of one replica, in ledger time, milliseconds.
    pub rejoin_interval_ms: u64,
}

impl Limits {
    /// The limits with which a new cluster of this many replicas is made. A large one has checkpoints more often, because
    /// a view change carries the votes of every slot since the last, and repeats them.
    #[must_use]
    pub fn for_replicas(replicas: usize) -> Self {
        if !Faults::Byzantine.of(replicas).is_large() {
            return Self::default();
        }
        let with = |checkpoint_interval| Self {
            checkpoint_interval,
            window: 2 * checkpoint_interval,
            ..Self::default()
        };
        // Beyond some 300 replicas, a view change over 64 slots does not fit in a frame.
        with(if replicas <= 256 { 32 } else { 8 })
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            checkpoint_interval: 128,
            window: 256,
            in_flight_max: 8,
            batch_requests_max: 1024,
            batch_bytes_max: 4 << 20,
            request_bytes_max: 2 << 20,
            key_bytes_max: 4 << 10,
            value_bytes_max: 1 << 20,
            view_change_timeout_ms: 1000,
            clock_window_ms: 10_000,
            rejoin_interval_ms: 600_000,
        }
    }
}

/// The permissions of a client. Execution checks them, so that every replica refuses the same requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Reads and writes under its prefix, as a writer does.
    Admin,
    /// Reads and writes under its prefix.
    Writer,
    /// Reads only.
    Reader,
}

/// A registered client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientEntry {
    /// Its ed25519 key, which is its identity.
    pub key: PublicKey,
    /// The organization it belongs to.
    pub organization: String,
    /// Its permissions.
    pub role: Role,
    /// The keys it may write start with this; empty allows all.
    #[serde(with = "serde_bytes")]
    pub prefix: Vec<u8>,
}

/// The genesis as replicas hold it: the parsed file in canonical form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Genesis {
    /// A human name; part of the cluster id.
    pub name: String,
    /// `pbft`, `raft` or `tendermint`, as written in the file.
    pub protocol: String,
    /// The limits that all replicas share.
    pub limits: Limits,
    /// The organizations' names, sorted.
    pub organizations: Vec<String>,
    /// The members of epoch 0.
    pub membership: Membership,
    /// Registered clients, sorted by key.
    pub clients: Vec<ClientEntry>,
}

impl Genesis {
    /// The cluster id: the digest of the genesis in canonical encoding. Every signature covers it.
    #[must_use]
    pub fn cluster(&self) -> Digest {
        digest("genesis", &[&crate::wire::encode(self)])
    }

    /// The faults that the cluster tolerates, which follow from its protocol.
    #[must_use]
    pub fn faults(&self) -> Faults {
        Faults::tolerated_by(&self.protocol)
    }

    /// Quorum sizes of its members.
    #[must_use]
    pub fn sizes(&self) -> Quorums {
        self.faults().of(self.membership.members.len())
    }
}
