//! The forgetter of locks: it votes in each round as if there had been no other.
//!
//! Tries: prevotes every proposal that it hears, whatever it has locked, and as proposer puts a new batch in the place
//! of one with a polka (the amnesia attack). It withholds its precommits of round 0, so that later rounds are needed.
//! No two of its votes are of one step, so they are no evidence.
//! Stopped by: a batch that may be decided is locked at a quorum, and the correct replicas in it prevote no other batch
//! without a later polka (Algorithm 1, lines 23 and 29).

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft;
use conclave_engines::tendermint::message::{Message, PREVOTE, PROPOSAL, Proposal};
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{ReplicaId, View};
use std::sync::Arc;

pub(super) fn attack() -> Attack {
    Attack {
        name: "lock-forgetter",
        tries: "prevotes and proposes as if it had never locked",
        make: Make::Replica(|_| Box::new(LockForgetter)),
    }
}

struct LockForgetter;

impl Adversary for LockForgetter {
    fn sending_tendermint(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::Proposal(honest) if honest.vote.statement.view > View(0) => {
                let Statement { epoch, view, sequence, .. } = honest.vote.statement;
                let (time, requests) =
                    (honest.batch.timestamp.plus(1), honest.batch.requests.clone());
                let batch = Arc::new(Batch::new(time, requests.is_empty(), None, requests));
                let sign = |kind| context.vote(kind, epoch, view, sequence, batch.digest());
                let (vote, prevote) = (sign(PROPOSAL), sign(PREVOTE));
                let proposal = Proposal { vote, polka: None, batch, ..honest.clone() };
                SendVerdict::Instead(vec![Message::Proposal(proposal), Message::Prevote(prevote)])
            }
            // After round 0 the liar prevotes in place of its honest half.
            Message::Prevote(vote) if vote.statement.view > View(0) => SendVerdict::Drop,
            Message::Precommit(it) if it.vote.statement.view == View(0) => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&pbft::message::Message>,
    ) -> bool {
        if let Some(pbft::message::Message::PrePrepare(proposal)) = message
            && proposal.vote.statement.view > View(0)
        {
            let Statement { epoch, view, sequence, digest } = proposal.vote.statement;
            let prevote = context.vote(PREVOTE, epoch, view, sequence, digest);
            context.send_all(&pbft::message::Message::Prepare(prevote));
        }
        true
    }
}
