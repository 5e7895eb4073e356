//! The outsider: a learner, an observer or a former member that votes.
//!
//! Tries: answers every proposal, vote and CHECKPOINT that reaches it with its own, in whatever epoch and with the key
//! that it first had. While it is not a voter it also suspects every view.
//! Stopped by: a vote counts only if it is signed with the key that a voter has in the vote's epoch.

use super::{Adversary, Attack, Make, TraitorContext, forge};
use crate::keys;
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::message::Message;
use conclave_protocol::kind;
use conclave_protocol::message::CheckpointVote;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "outsider",
        tries: "votes as a learner, after its removal, and with a key that was replaced",
        make: Make::Replica(|_| Box::new(Outsider { answered: None })),
    }
}

struct Outsider {
    /// The statement that it voted for last.
    answered: Option<Statement>,
}

impl Adversary for Outsider {
    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        let (key, cluster) = (keys::replica(context.id.0), context.cluster);
        let own = context.knows.membership.member(context.id);
        let is_voter = own.is_some();
        // Two outsiders must not answer each other for ever.
        if own.is_some_and(|own| own.key == key.public()) || !context.random.chance(500) {
            return true;
        }
        let statement = match message {
            Some(Message::PrePrepare(proposal)) => proposal.vote.statement,
            Some(Message::Prepare(vote) | Message::Commit(vote)) => vote.statement,
            Some(Message::Checkpoint(vote)) => {
                let checkpoint = vote.value.checkpoint.clone();
                let vote = CheckpointVote { checkpoint, replica: context.id };
                context.send(from, &Message::Checkpoint(Signed::sign(vote, &key, &cluster)));
                return true;
            }
            _ => return true,
        };
        if self.answered.replace(statement) != Some(statement) {
            let Statement { epoch, view, sequence, digest } = statement;
            let vote = |kind| forge::vote(&key, &cluster, kind, epoch, view, sequence, digest);
            context.send_all(&Message::Prepare(vote(kind::PREPARE)));
            context.send_all(&Message::Commit(vote(kind::COMMIT)));
            // SUSPECT is not signed. A voter whose key was replaced would send a valid one, and depose itself as primary.
            if !is_voter {
                context.send_all(&Message::Suspect { epoch, view });
            }
        }
        true
    }
}
