//! The lone vote: each vote is shown to one replica only.
//!
//! Tries: completes a polka or a commit certificate at one replica, which locks or leaves the height alone. It passes on
//! no polka, certificate or decided batch, so that the others wait for a vote that never comes.
//! Stopped by: a replica that has decided sends the certificate to stalled peers and with its next proposal, and
//! journals it before it votes at the next height.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext, forge};
use conclave_engines::byzantine::message::SharedMessage;
use conclave_engines::tendermint::message::{Message, Precommit};
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "lone-vote",
        tries: "shows its precommits, or all its votes, to one replica only",
        make: Make::Replica(|random| Box::new(LoneVote { hides_prevotes: random.chance(500) })),
    }
}

struct LoneVote {
    hides_prevotes: bool,
}

impl Adversary for LoneVote {
    fn sending_tendermint(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let vote = match message {
            Message::Prevote(vote) if self.hides_prevotes => vote,
            Message::Precommit(Precommit { vote, .. }) => vote,
            Message::Polka(_)
            | Message::Certificate(_)
            | Message::Shared(SharedMessage::Decided(_)) => {
                return SendVerdict::Drop;
            }
            _ => return SendVerdict::Pass,
        };
        if forge::place(context, to, &vote.statement) == 0 {
            SendVerdict::Pass
        } else {
            SendVerdict::Drop
        }
    }
}
