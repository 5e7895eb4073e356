//! The hidden polka: one correct replica locks, and the others cannot tell why.
//!
//! Tries: prevotes each batch to one replica and nil to all others, and as proposer leaves f replicas without its
//! proposal, so that only that one sees a quorum. It precommits nil, and may show the polka that it saw rounds later.
//! If the others could never accept that polka, the lock would keep a correct replica from every later quorum.
//! Stopped by: a precommit and a repeated proposal carry their polka, which is checked as a whole, whatever its signers
//! sent before. A polka of an earlier round gives the valid value and never a lock.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext, forge};
use conclave_engines::tendermint::message::{Message, PRECOMMIT, PREVOTE, Precommit};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;
use std::sync::Arc;

pub(super) fn attack() -> Attack {
    Attack {
        name: "hidden-polka",
        tries: "completes a polka at one replica, and prevotes nil to the others",
        make: Make::Replica(|random| Box::new(HiddenPolka { reveals: random.chance(500) })),
    }
}

struct HiddenPolka {
    /// Shows each polka that it saw, up to three timeouts later.
    reveals: bool,
}

impl Adversary for HiddenPolka {
    fn sending_tendermint(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::Proposal(proposal) => {
                let place = forge::place(context, to, &proposal.vote.statement);
                let enough = context.knows.membership.sizes().quorum() - 1;
                if place < enough { SendVerdict::Pass } else { SendVerdict::Drop }
            }
            Message::Prevote(vote) if forge::place(context, to, &vote.statement) > 0 => {
                SendVerdict::Instead(vec![Message::Prevote(forge::nil(context, PREVOTE, vote))])
            }
            Message::Precommit(Precommit { vote, polka: Some(polka) }) => {
                if self.reveals {
                    let timeout_ms = context.genesis.limits.view_change_timeout_ms;
                    let after_ms = context.random.below(3 * timeout_ms);
                    let frame = wire::encode(&Message::Polka(Arc::clone(polka)));
                    context.send_frame_later(to, frame, after_ms);
                }
                let vote = forge::nil(context, PRECOMMIT, vote);
                SendVerdict::Instead(vec![Message::Precommit(Precommit { vote, polka: None })])
            }
            Message::Polka(_) => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }
}
