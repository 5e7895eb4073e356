//! The forger of polkas and commit certificates.
//!
//! Tries: shows quorums that nobody voted in: with its own signature under every name, with one signer named again and
//! again, or with the true prevotes of one round as those of the next or as precommits. They would start rounds, overrule
//! locks and decide heights.
//! Stopped by: a polka or certificate has exactly a quorum of different signers, and each signature covers kind, round,
//! height and batch.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::tendermint::message::{Message, Polka, Precommit};
use conclave_protocol::statements::certificate::CommitCertificate;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

pub(super) fn attack() -> Attack {
    Attack {
        name: "polka-forger",
        tries: "shows polkas and commit certificates that no quorum signed",
        make: Make::Replica(|_| Box::new(PolkaForger)),
    }
}

struct PolkaForger;

impl Adversary for PolkaForger {
    fn sending_tendermint(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let sizes = context.knows.membership.sizes();
        let forgery = match message {
            Message::Prevote(vote) if !vote.statement.is_nil() => {
                let (id, is_alone) = (context.id, context.random.chance(500));
                let signers = context.knows.membership.ids().take(sizes.quorum());
                let sign = |other| (if is_alone { id } else { other }, vote.signature);
                let prevotes = signers.map(sign).collect();
                Message::Polka(Arc::new(Polka { statement: vote.statement, prevotes }))
            }
            Message::Precommit(Precommit { polka: Some(polka), .. }) => {
                let Polka { mut statement, prevotes } = Polka::clone(polka);
                if context.random.chance(500) {
                    statement.view = statement.view.next();
                    Message::Polka(Arc::new(Polka { statement, prevotes }))
                } else {
                    let commits = prevotes;
                    Message::Certificate(Arc::new(CommitCertificate { statement, commits }))
                }
            }
            _ => return SendVerdict::Pass,
        };
        SendVerdict::Instead(vec![forgery, message.clone()])
    }
}
