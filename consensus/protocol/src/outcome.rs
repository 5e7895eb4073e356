//! The results of execution as clients get them: [`Outcome`] for an ordered request, [`ReadOutcome`] for a read that is not
//! ordered.

use crate::types::{ReplicaId, RequestNumber, Sequence, SessionId, Timestamp};
use serde::{Deserialize, Serialize};

/// The answer to a request. Its canonical encoding is the result that [`result_leaf`](crate::message::result_leaf)
/// covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Executed now; the state machine's answer.
    Executed(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The session is open. The same request gets this answer again for as long as the session stays open.
    Opened {
        /// Its id.
        session: SessionId,
    },
    /// The same request was executed before; its original answer is in that block.
    Duplicate {
        /// The height of that block.
        height: Sequence,
        /// The index of the request in it.
        index: u32,
    },
    /// The request was not executed. The refusal is recorded as its answer.
    Refused(Refusal),
}

impl Outcome {
    /// The first bytes of an encoded [`Self::Opened`]: the number of the variant.
    const OPENED: [u8; 4] = 1u32.to_le_bytes();

    /// The first bytes of an encoded refusal: the number of the variant.
    const REFUSED: [u8; 4] = 3u32.to_le_bytes();

    /// The length of its encoding.
    pub fn encoded_bytes(&self) -> usize {
        match self {
            // The number of the variant and the length come first.
            Self::Executed(result) => 4 + 8 + result.len(),
            Self::Opened { .. } | Self::Duplicate { .. } | Self::Refused(_) => {
                super::wire::encode(self).len()
            }
        }
    }

    /// Whether this is the encoding of a refusal. Reads the first bytes only, since decoding would copy whole answers.
    #[must_use]
    pub fn is_refusal(encoded: &[u8]) -> bool {
        encoded.starts_with(&Self::REFUSED)
    }

    /// A session that the client has opened, if this encoded outcome names one. Copies no answer.
    pub fn opened_session(encoded: &[u8]) -> Option<SessionId> {
        if let Some(session) = encoded.strip_prefix(&Self::OPENED) {
            return super::wire::decode(session, encoded.len()).ok();
        }
        let refusal = super::wire::decode(encoded.strip_prefix(&Self::REFUSED)?, encoded.len());
        let Ok(Refusal::OpenCount { opened }) = refusal else { return None };
        Some(SessionId(opened))
    }
}

/// Why execution refuses; every replica refuses alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The key is not registered with this cluster.
    #[error("this client's key is not registered in the cluster's genesis")]
    NotRegistered,
    /// The role does not allow it.
    #[error("the role {role} does not allow it")]
    Role {
        /// The client's role.
        role: String,
    },
    /// A key outside the client's prefix.
    #[error("the key lies outside this client's prefix")]
    Prefix,
    /// The session never was or is closed.
    #[error("session {0} is not open")]
    NotOpen(SessionId),
    /// The OpenSession names a wrong count of opened sessions.
    #[error("this client has opened {opened} sessions so far, not what the request says")]
    OpenCount {
        /// The true count.
        opened: u64,
    },
    /// The client acknowledged this number before, or a higher one.
    #[error("request {0} was acknowledged before")]
    Stale(RequestNumber),
    /// Another body with the same number was executed.
    #[error("another request with number {0} was executed before")]
    Conflict(RequestNumber),
    /// Larger than the genesis allows.
    #[error("the {what} has {bytes} bytes, more than the {limit} the genesis allows")]
    TooLarge {
        /// `key`, `value`, `request`, `answer`, or the data that a transaction examines.
        what: String,
        /// The size found.
        bytes: u64,
        /// The largest size allowed.
        limit: u64,
    },
    /// Not an encoding of the state machine's operations.
    #[error("the operations are malformed: {0}")]
    Malformed(String),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOutcome {
    /// The state machine's answer.
    State(State),
    /// This replica cannot answer now. The client asks the leader instead, or any replica if no leader is named.
    Elsewhere {
        /// The replica that leads, if this one knows it.
        leader: Option<ReplicaId>,
    },
    /// The transaction would change something, so it has to be ordered.
    NotReadOnly,
}

/// The answer to a read, and the height at which it is true.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The height of the ledger that was read.
    pub height: Sequence,
    /// The time of its last block.
    pub timestamp: Timestamp,
    /// The state machine's answer, in its encoding.
    #[serde(with = "serde_bytes")]
    pub answer: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    #[test]
    fn a_refusal_is_known_by_its_first_bytes() {
        for (outcome, is_refusal) in [
            (Outcome::Executed(vec![3; 9]), false),
            (Outcome::Opened { session: SessionId(3) }, false),
            (Outcome::Duplicate { height: Sequence(3), index: 3 }, false),
            (Outcome::Refused(Refusal::NotRegistered), true),
        ] {
            assert_eq!(Outcome::is_refusal(&wire::encode(&outcome)), is_refusal, "{outcome:?}");
        }
    }
}
