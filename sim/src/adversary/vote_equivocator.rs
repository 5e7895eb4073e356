//! The vote equivocator: a different PREPARE or COMMIT for each destination.
//!
//! Tries: tells some replicas that it prepared or committed what was proposed, and others that it was something else, so
//! that certificates form on one side and are missing on the other.
//! Stopped by: certificates count votes for one digest only (OSDI'99 §4.2), and the 2f+1 correct replicas are a quorum
//! without it; a replica that sees both votes keeps them as evidence.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::{Digest, digest};
use conclave_engines::pbft::message::Message;
use conclave_protocol::kind;
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "vote-equivocator",
        tries: "votes for different digests at different replicas",
        make: Make::Replica(|random| Box::new(VoteEquivocator { both: random.chance(500) })),
    }
}

struct VoteEquivocator {
    /// Some replicas get both votes.
    both: bool,
}

impl VoteEquivocator {
    fn other(context: &TraitorContext<'_>, kind: u8, vote: &Vote) -> Vote {
        let statement = vote.statement;
        let other: Digest = digest("another digest", &[statement.digest.as_bytes()]);
        context.vote(kind, statement.epoch, statement.view, statement.sequence, other)
    }
}

impl Adversary for VoteEquivocator {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let other = match message {
            Message::Prepare(vote) => Message::Prepare(Self::other(context, kind::PREPARE, vote)),
            Message::Commit(vote) => Message::Commit(Self::other(context, kind::COMMIT, vote)),
            _ => return SendVerdict::Pass,
        };
        match to.0 % 3 {
            0 => SendVerdict::Pass,
            1 => SendVerdict::Instead(vec![other]),
            _ if self.both => SendVerdict::Instead(vec![other, message.clone()]),
            _ => SendVerdict::Instead(vec![message.clone(), other]),
        }
    }
}
