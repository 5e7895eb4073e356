//! The messages between Raft replicas.
//!
//! Messages are unsigned: each comes on a connection that its sender's key authenticated, and no replica lies. The
//! encoding of a [`Message`] begins with the variant's position in the enum, so new variants go to the end. Those
//! before [`Message::Forward`] carry a term: their sender's, unless said otherwise.

use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::Member;
use conclave_protocol::message::{Batch, BatchChange, SignedRequest};
use conclave_protocol::types::{Sequence, Term};
use conclave_protocol::version::Consent;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// An entry's place in the log. Ordered as §5.4.1 compares the ends of two logs: the later term is
/// more up-to-date, and in one term the longer log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The term whose leader made the entry.
    pub term: Term,
    /// Its index.
    pub index: Sequence,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@t{}", self.index, self.term)
    }
}

/// One entry of the log; its index follows from its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The term whose leader made it.
    pub term: Term,
    /// The batch that is decided once the entry is committed.
    pub batch: Arc<Batch>,
}

/// AppendEntries with entries (§5.3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// The leader's term.
    pub term: Term,
    /// The entry before the first one.
    pub previous: Position,
    /// The new entries, in order.
    pub entries: Vec<Entry>,
    /// The leader has executed the log up to here.
    pub executed: Sequence,
}

impl Append {
    /// The batches of the entries.
    pub(super) fn payloads(&self) -> Vec<Payload> {
        let payload = |(place, entry): (u64, &Entry)| {
            Payload::batch(self.previous.index.plus(place), &entry.batch)
        };
        (1..).zip(&self.entries).map(payload).collect()
    }
}

/// A checkpoint that a replica's disk holds: its height, and a digest of header and state root.
pub type CheckpointDigest = (Sequence, Digest);

/// Every message between replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The leader replicates entries.
    Append(Append),
    /// A follower's disk holds the leader's log up to `through`.
    Appended {
        /// The follower's term.
        term: Term,
        /// The last entry that is durable and the same in both logs.
        through: Sequence,
    },
    /// A follower lacks the entry before those it was sent.
    Refused {
        /// The follower's term.
        term: Term,
        /// The index of the entry that it lacks.
        previous: Sequence,
        /// The last entry of its log that may be the leader's too.
        hint: Position,
        /// The follower knows the log to be decided up to here.
        decided: Sequence,
    },
    /// AppendEntries without entries: the leader lives.
    Heartbeat {
        /// The leader's term.
        term: Term,
        /// The leader has executed the log up to here.
        executed: Sequence,
        /// The number of this heartbeat among those of the leader's term.
        round: u64,
        /// The newest checkpoint on which a majority agrees.
        agreed: Option<CheckpointDigest>,
    },
    /// The answer to a heartbeat; waits for no write of entries.
    Alive {
        /// The follower's term.
        term: Term,
        /// The `round` of the heartbeat.
        round: u64,
        /// The leader's entries arrived up to here in this term, durable or not.
        received: Sequence,
        /// The follower knows the log to be decided up to here.
        decided: Sequence,
        /// Its own newest checkpoint.
        checkpoint: Option<CheckpointDigest>,
    },
    /// Asks whether the others would vote for this replica in the next term (Ongaro's thesis, §9.6).
    PreVote {
        /// The term that the replica is in.
        term: Term,
        /// Where its log ends.
        last: Position,
    },
    /// The sender would vote for the replica that asked.
    PreVoted {
        /// The term in the question; the sender of the answer may be in an earlier one.
        term: Term,
    },
    /// RequestVote (§5.2).
    RequestVote {
        /// The candidate's term.
        term: Term,
        /// Where its log ends.
        last: Position,
        /// The leader itself asked for this election.
        transfer: bool,
    },
    /// The sender votes for the candidate.
    Voted {
        /// The term of the vote.
        term: Term,
    },
    /// The answer to a leader's or candidate's message of an earlier term.
    NewerTerm {
        /// The sender's term.
        term: Term,
    },
    /// The leader asks a follower to stand for election at once (thesis §3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// Requests that clients handed to a follower.
    Forward(Vec<Arc<SignedRequest>>),
    /// Asks for decided entries.
    Fetch {
        /// The sender has all decided entries up to this one.
        after: Sequence,
    },
    /// A decided entry, from the sender's ledger.
    Decided {
        /// Its index.
        index: Sequence,
        /// The entry.
        entry: Entry,
    },
    /// The voters' consents to a higher cluster version, as far as the sender knows them.
    Consents(Vec<Signed<Consent>>),
    /// The newest list of replicas that the sender knows.
    Replicas {
        /// The block after which the list holds. Some replica has executed it.
        height: Sequence,
        /// The voters, learners and observers, and the entries that pending changes will give them.
        members: Vec<Member>,
    },
    /// The reply to a list of replicas.
    ReplicasStored {
        /// The sender's disk holds the list of this height.
        height: Sequence,
        /// The height of the sender's newest checkpoint.
        checkpointed: Sequence,
    },
    /// Takes the place of decided entries that the sender has pruned, or that lie below a state that it was sent. Either
    /// way it serves a state above them.
    NoBlocks {
        /// The sender's ledger lacks the block after this one.
        after: Sequence,
    },
}

impl Message {
    /// Whether the message carries batches or requests.
    pub(super) fn bulky(&self) -> bool {
        matches!(self, Self::Append(_) | Self::Forward(_) | Self::Decided { .. })
    }

    /// The batches and large requests in the message.
    pub(super) fn payloads(&self) -> Vec<Payload> {
        if let Self::Append(append) = self {
            append.payloads()
        } else if let Self::Decided { index, entry } = self {
            vec![Payload::batch(*index, &entry.batch)]
        } else if let Self::Forward(requests) = self {
            Payload::forwarded(requests)
        } else {
            Vec::new()
        }
    }
}

/// The change by which this batch ends its epoch. Raft orders no Rejoin.
pub(super) fn change_of(batch: &Batch) -> Option<&BatchChange> {
    batch.change.as_ref().filter(|change| !matches!(change, BatchChange::Rejoin(_)))
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append(Append { term, previous, entries, executed }) => {
                let length = entries.len();
                write!(f, "APPEND t{term} after {previous} entries={length} executed={executed}")
            }
            Self::Appended { term, through } => write!(f, "APPENDED t{term} through {through}"),
            Self::Refused { term, previous, hint, .. } => {
                write!(f, "REFUSED t{term} lacks {previous}, has {hint}")
            }
            Self::Heartbeat { term, executed, round, .. } => {
                write!(f, "HEARTBEAT t{term} executed={executed} round={round}")
            }
            Self::Alive { term, round, received, .. } => {
                write!(f, "ALIVE t{term} received={received} round={round}")
            }
            Self::PreVote { term, last } => write!(f, "PRE-VOTE t{term} last={last}"),
            Self::PreVoted { term } => write!(f, "PRE-VOTED t{term}"),
            Self::RequestVote { term, last, transfer } => {
                let transfer = if *transfer { " transfer" } else { "" };
                write!(f, "REQUEST-VOTE t{term} last={last}{transfer}")
            }
            Self::Voted { term } => write!(f, "VOTED t{term}"),
            Self::NewerTerm { term } => write!(f, "NEWER-TERM t{term}"),
            Self::TimeoutNow { term } => write!(f, "TIMEOUT-NOW t{term}"),
            Self::Forward(requests) => write!(f, "FORWARD requests={}", requests.len()),
            Self::Fetch { after } => write!(f, "FETCH after {after}"),
            Self::Decided { index, entry } => write!(f, "DECIDED {index}@t{}", entry.term),
            Self::Consents(consents) => write!(f, "CONSENTS count={}", consents.len()),
            Self::Replicas { height, members } => {
                write!(f, "REPLICAS after {height} count={}", members.len())
            }
            Self::ReplicasStored { height, .. } => write!(f, "REPLICAS-STORED after {height}"),
            Self::NoBlocks { after } => write!(f, "NO-BLOCKS after {after}"),
        }
    }
}
