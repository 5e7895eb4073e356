//! The records of Raft's journal, and their keys.
//!
//! | slot    | record                                                                      |
//! |---------|-----------------------------------------------------------------------------|
//! | named 0 | [`Initial`]: `init` made this journal                                        |
//! | named 1 | [`TermAndVote`]: the current term, and whom this replica voted for in it      |
//! | named 2 | the index at which the log ends; what lies above it is void                  |
//! | named 3 | [`Position`](super::Position) of the newest checkpoint: the log goes on above |
//! | named 4 | the epoch and its `Configuration` after that checkpoint; absent in epoch 0    |
//! | named 5 | [`ReplicaList`]: the newest list of replicas; absent while it is the genesis's |
//! | n, 0    | [`Entry`](super::message::Entry) n                                           |
//!
//! All are in canonical encoding. A record cannot be removed, only replaced: so the end of the log is
//! written with each entry, and falls only where another leader's entries replace a suffix. Named 4 and 5 are
//! written only after the operator's consent to cluster version 2.

use crate::engine::JournalKey;
use conclave_protocol::membership::Member;
use conclave_protocol::types::{ReplicaId, Sequence, Term};
use serde::{Deserialize, Serialize};

pub(super) const INITIAL: JournalKey = JournalKey::Named(0);
pub(super) const TERM_AND_VOTE: JournalKey = JournalKey::Named(1);
pub(super) const LAST: JournalKey = JournalKey::Named(2);
pub(super) const BASE: JournalKey = JournalKey::Named(3);
/// The key of the record that holds the epoch and the configuration in force below the log.
pub const BASE_EPOCH: JournalKey = JournalKey::Named(4);
pub(super) const REPLICAS: JournalKey = JournalKey::Named(5);

pub(super) const fn entry(index: Sequence) -> JournalKey {
    JournalKey::Sequenced(index, 0)
}

/// Says that this journal was made by `init`: no vote was cast before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Initial {
    /// The format of the records. PBFT's journal begins with 1 in the same slot.
    pub(super) version: u32,
}

/// Version of the records.
pub(super) const VERSION: u32 = 0x7261_0001;

/// currentTerm and votedFor of Figure 2.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TermAndVote {
    pub(super) term: Term,
    pub(super) vote: Option<ReplicaId>,
}

/// The voters, learners and observers after a block, and the entries that pending changes will give them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplicaList {
    pub(super) height: Sequence,
    pub(super) members: Vec<Member>,
    /// Whether this list or an earlier one has this replica's id.
    pub(super) was_listed: bool,
}
