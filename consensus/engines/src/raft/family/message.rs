//! The messages between replicas of Raft's relatives.
//!
//! A frame is a message of Raft with its own bytes, or the number 256 in four bytes and a [`Succession`]. Raft's messages begin
//! with a smaller number.

use super::super::following::check_terms;
use super::super::message::{self as raft, Append, Position};
use crate::engine::{Reject, ViewStep};
use conclave_protocol::protocols::Relative;
use conclave_protocol::types::{ReplicaId, Term};
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The number with which a [`Succession`] begins.
const SUCCESSION: u32 = 256;

/// Every message between replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A message of Raft. Its relatives send all but those of its elections.
    Raft(raft::Message),
    /// A message of a relative's leader change.
    Succession(Succession),
}

impl Message {
    pub(super) fn core(&self) -> Option<&raft::Message> {
        match self {
            Self::Raft(message) => Some(message),
            Self::Succession(_) => None,
        }
    }

    pub(super) fn into_core(self) -> Result<raft::Message, Succession> {
        match self {
            Self::Raft(message) => Ok(message),
            Self::Succession(message) => Err(message),
        }
    }
}

/// ZAB's choice of a leader: the end of its log, and its id. The greater is the better one.
pub type Choice = (Position, ReplicaId);

/// The messages by which a relative changes its leader. The first four are polls, which raise no term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Succession {
    /// Paxos: asks who misses the leader too.
    Poll {
        /// The sender's term.
        term: Term,
        /// The ballot for which it would stand.
        ballot: Term,
    },
    /// Paxos: the sender misses the leader too.
    Polled {
        /// The ballot in the question.
        ballot: Term,
    },
    /// VSR: the sender wants the view after its own.
    StartViewChange {
        /// The view that it is in.
        term: Term,
        /// Where its log ends.
        last: Position,
        /// The next view's primary, by the voters of that log.
        primary: ReplicaId,
    },
    /// ZAB: the best leader that the sender knows of.
    Notification {
        /// The sender's term.
        term: Term,
        /// The round of the election.
        round: u64,
        /// Its choice, if it knows a replica that may stand.
        choice: Option<Choice>,
    },
    /// A candidate asks for promises.
    Claim {
        /// The protocol, which names the message.
        of: Relative,
        /// The candidate's term.
        term: Term,
        /// The term whose leader has named it as its successor, if one has.
        named_in: Option<Term>,
    },
    /// The sender has journaled its vote for the receiver, and takes no more entries of earlier terms.
    Promise {
        /// The protocol, which names the message.
        of: Relative,
        /// The term of the vote.
        term: Term,
        /// Where the sender's log ends.
        last: Position,
        /// The sender's backed-off election timeout. A candidate whose ledger is behind may know a much shorter one.
        timeout_ms: u64,
    },
    /// A candidate asks for entries.
    Pull {
        /// The candidate's term.
        term: Term,
        /// The last of its entries that the receiver may have too.
        after: Position,
    },
    /// The answer to a pull.
    Pulled {
        /// The position in the question.
        after: Position,
        /// The entries, with the candidate's term.
        append: Append,
    },
    /// The answer to a pull of entries that the sender's log has dropped.
    Dropped {
        /// The candidate's term.
        term: Term,
        /// The position in the question.
        after: Position,
    },
}

impl Succession {
    /// Encodes the message as a frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::encode(&(SUCCESSION, self))
    }

    /// Decodes a frame; `None` if it does not begin as these messages do.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Result<Self, Reject>> {
        let bytes = bytes.strip_prefix(&SUCCESSION.to_le_bytes())?;
        let decoded = wire::decode::<Self>(bytes, wire::FRAME_BYTES_MAX);
        Some(decoded.map_err(|_| Reject::Malformed("no message")).and_then(|message| {
            message.entries().map_or(Ok(()), check_terms)?;
            Ok(message)
        }))
    }

    pub(super) fn entries(&self) -> Option<&Append> {
        if let Self::Pulled { append, .. } = self { Some(append) } else { None }
    }

    /// The message's name, and the term to which it leads.
    pub(super) fn view_step(&self) -> ViewStep {
        let (message, Term(view)) = match *self {
            Self::Poll { ballot, .. } => ("poll", ballot),
            Self::Polled { ballot } => ("polled", ballot),
            Self::StartViewChange { term, .. } => ("start-view-change", term.next()),
            Self::Notification { term, .. } => ("notification", term.next()),
            Self::Claim { of, term, .. } => (words(of).0, term),
            Self::Promise { of, term, .. } => (words(of).1, term),
            Self::Pull { term, .. } => ("pull", term),
            Self::Pulled { append: Append { term, .. }, .. } => ("pulled", term),
            Self::Dropped { term, .. } => ("dropped", term),
        };
        ViewStep { message, view }
    }
}

impl fmt::Display for Succession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ViewStep { message, view } = self.view_step();
        write!(f, "{} t{view}", message.to_ascii_uppercase())?;
        match self {
            Self::Poll { .. } | Self::Polled { .. } | Self::Claim { named_in: None, .. } => Ok(()),
            Self::Claim { named_in: Some(_), .. } => write!(f, " transfer"),
            Self::StartViewChange { last, primary, .. } => write!(f, " last={last} for r{primary}"),
            Self::Notification { round, choice: None, .. } => write!(f, " round={round}"),
            Self::Notification { round, choice: Some((last, id)), .. } => {
                write!(f, " round={round} for r{id} last={last}")
            }
            Self::Promise { last, .. } => write!(f, " last={last}"),
            Self::Pull { after, .. } | Self::Dropped { after, .. } => write!(f, " after {after}"),
            Self::Pulled { append: Append { previous, entries, .. }, .. } => {
                write!(f, " after {previous} entries={}", entries.len())
            }
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Raft(message) => message.fmt(f),
            Self::Succession(message) => message.fmt(f),
        }
    }
}

/// A relative's names for a claim and for a promise.
const fn words(relative: Relative) -> (&'static str, &'static str) {
    match relative {
        Relative::Paxos => ("prepare", "promise"),
        Relative::Vsr => ("start-view-change", "do-view-change"),
        Relative::Zab => ("new-epoch", "ack-epoch"),
    }
}
