//! The turn rejoiner: it ends the epoch in each of its turns, and keeps the queues full of old requests.
//!
//! Tries: a Rejoin chooses who leads next, so the liars take the one that brings their next turn soonest. If an epoch
//! always ends before a correct replica orders what waits, they are never removed, or no request is served.
//! Stopped by: voters refuse a repeated Rejoin until what waits has had its turn.

use super::request_replayer::OldRequests;
use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use crate::keys;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_engines::tendermint::proposer;
use conclave_protocol::kind;
use conclave_protocol::message::{Batch, BatchChange, Rejoin};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::statements::prepared::primary;
use conclave_protocol::types::{ReplicaId, Sequence, View};
use std::sync::Arc;

/// The attack's name. Its plans let a replica rejoin at any time.
pub(crate) const NAME: &str = "turn-rejoiner";

pub(super) fn attack() -> Attack {
    Attack {
        name: NAME,
        tries: "proposes a liar's Rejoin in each of its turns",
        make: Make::Replica(|_| Box::new(TurnRejoiner::default())),
    }
}

#[derive(Default)]
struct TurnRejoiner {
    old: OldRequests,
    /// Its last proposal.
    proposed: Option<Statement>,
}

/// The Rejoin at this height after which a liar leads soonest.
fn best_rejoin(context: &TraitorContext<'_>, height: Sequence) -> Option<BatchChange> {
    let (members, epoch) = (&context.knows.membership, context.knows.epoch);
    let liars = context.liars.iter().map(|id| (ReplicaId(*id), keys::replica(*id)));
    let liars =
        liars.filter(|(id, key)| members.member(*id).is_some_and(|it| it.key == key.public()));
    let rejoins = liars.map(|(replica, key)| {
        BatchChange::Rejoin(Signed::sign(
            Rejoin { epoch, replica, nonce: Digest::ZERO },
            &key,
            &context.cluster,
        ))
    });
    rejoins.min_by_key(|change| {
        let next = change.next(members)?;
        let leader = |turn| {
            if context.protocol.rotates() {
                proposer(&next, height.next(), View(turn))
            } else {
                primary(&next, View(turn))
            }
        };
        (0..).find(|turn| context.liars.contains(&leader(*turn).0))
    })
}

impl Adversary for TurnRejoiner {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::PrePrepare(honest) => {
                let Statement { epoch, view, sequence, .. } = honest.vote.statement;
                let Some(change) = best_rejoin(context, sequence) else { return SendVerdict::Pass };
                let batch =
                    Arc::new(Batch::new(honest.batch.timestamp, true, Some(change), Vec::new()));
                let vote = context.vote(kind::PRE_PREPARE, epoch, view, sequence, batch.digest());
                self.proposed = Some(honest.vote.statement);
                SendVerdict::Instead(vec![Message::PrePrepare(PrePrepare::new(vote, batch))])
            }
            // The honest half's words about its own proposal would give the lie away.
            Message::Prepare(vote) if Some(vote.statement) == self.proposed => SendVerdict::Drop,
            Message::Proposed(_) => SendVerdict::Drop,
            Message::Prepare(_) | Message::Checkpoint(_) if context.protocol.rotates() => {
                self.old.forward(context, to);
                SendVerdict::Pass
            }
            _ => SendVerdict::Pass,
        }
    }

    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        if let Some(Message::PrePrepare(proposal)) = message {
            self.old.keep(&proposal.batch.requests);
        }
        true
    }
}
