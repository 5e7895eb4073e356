//! The numbers with which the frames of peers begin. They tell which message a frame claims to hold, before it is
//! decoded.

/// The messages that carry batches, or votes for a whole window, each with its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Large {
    PrePrepare = 0,
    Forward = 8,
    Body = 10,
    Decided = 13,
    OwnVotes = 18,
}

impl Large {
    /// The large message of this number; `None` for the number of any other message.
    pub(super) fn numbered(number: u32) -> Option<Self> {
        let all = [Self::PrePrepare, Self::Forward, Self::Body, Self::Decided, Self::OwnVotes];
        all.into_iter().find(|large| *large as u32 == number)
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::{Message, OwnVotes, PrePrepare};
    use super::*;
    use crate::byzantine::message::Decided;
    use conclave_crypto::signature::Signature;
    use conclave_protocol::message::Batch;
    use conclave_protocol::statements::certificate::{CommitCertificate, Statement, Vote};
    use conclave_protocol::types::{Epoch, Sequence, View};
    use conclave_protocol::wire;
    use std::sync::Arc;

    #[test]
    fn frames_start_with_the_numbers_of_their_messages() {
        let (batch, sequence) = (Arc::new(Batch::null()), Sequence(1));
        let (epoch, view, digest) = (Epoch(0), View(0), batch.digest());
        let statement = Statement { epoch, view, sequence, digest };
        let vote = Vote { statement, signature: Signature::from_bytes([0; 64]) };
        let certificate = CommitCertificate { statement, commits: Vec::new() };
        let decided = Decided { certificate, batch: Arc::clone(&batch) };
        let (token, votes) = (0, Vec::new());
        let own = OwnVotes { token, votes, view_change: None, new_view: None, checkpoint: None };
        let messages = [
            (Large::PrePrepare, Message::PrePrepare(PrePrepare::new(vote, Arc::clone(&batch)))),
            (Large::Forward, Message::Forward(Vec::new())),
            (Large::Body, Message::Body { sequence, batch }),
            (Large::Decided, Message::Decided(Arc::new(decided))),
            (Large::OwnVotes, Message::OwnVotes(Arc::new(own))),
        ];
        for (large, message) in messages {
            let number = wire::decode(&wire::encode(&message)[..4], 4).unwrap();
            assert_eq!(Large::numbered(number), Some(large), "{message}");
        }
    }
}
