//! The frames of reads that are not ordered: a client's question to one replica, and the answer.
//!
//! Each frame is the byte `R`, with which no other frame begins, and a message in canonical encoding. An answer is one replica's
//! word; how many equal answers a client needs follows from the cluster's [`Faults`](crate::quorum::Faults).

use crate::wire::{self, WireError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::outcome::ReadOutcome;

/// The consistency that a read asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before the client asked.
    #[default]
    Linearizable,
    /// The read sees the state at some height, which may be an old one.
    Stale,
    /// Linearizable as long as the replicas' clocks are right: a leader that holds a lease answers without asking the
    /// other replicas.
    Lease,
}

/// A client's question to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// Comes back in the answer.
    pub token: u64,
    /// The consistency that the client asks for.
    pub consistency: Consistency,
    /// A transaction that changes nothing, in the state machine's encoding.
    #[serde(with = "serde_bytes")]
    pub operations: Vec<u8>,
}

/// A replica's answer to a question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadAnswer {
    /// The token from the question.
    pub token: u64,
    /// The result of the read.
    pub found: ReadOutcome,
}

/// The first byte of these frames. Others begin with the number of their variant, or with a brace.
const MARK: u8 = b'R';

/// Whether a frame holds a [`Question`] or an [`ReadAnswer`].
#[must_use]
pub fn is_in(frame: &[u8]) -> bool {
    frame.first() == Some(&MARK)
}

/// The frame of a message.
#[must_use]
pub fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    [&[MARK], wire::encode(message).as_slice()].concat()
}

/// The message of a frame.
///
/// # Errors
/// When the frame holds no such message, or a longer one than `limit` bytes.
pub fn decode<T: DeserializeOwned>(frame: &[u8], limit: usize) -> Result<T, WireError> {
    wire::decode(frame.strip_prefix(&[MARK]).unwrap_or_default(), limit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::client_wire::{ClientFrame, NodeFrame, StatusDetails};

    #[test]
    fn a_read_message_decodes_to_itself_and_no_other_frame_looks_like_one() {
        let question =
            Question { token: 7, consistency: Consistency::Stale, operations: vec![1, 2, 3] };
        let frame = encode(&question);
        assert!(is_in(&frame) && !StatusDetails::is_in(&frame));
        assert_eq!(decode::<Question>(&frame, 100).unwrap(), question);
        assert!(decode::<Question>(&frame, 10).is_err(), "longer than allowed");
        assert!(decode::<Question>(&frame[..9], 100).is_err(), "cut short");
        assert!(decode::<Question>(&[], 100).is_err());
        let others = [
            wire::encode(&ClientFrame::Status { token: u64::MAX }),
            wire::encode(&NodeFrame::EpochEnds(Vec::new())),
            StatusDetails::default().encode(),
        ];
        assert!(!others.iter().any(|frame| is_in(frame)));
    }
}
