//! The attacks in the messages of Tendermint.

use super::{AttackContext, Honest};
use crate::server::{Recovered, Recovery};
use conclave_crypto::digest::Digest;
use conclave_engines::tendermint::Tendermint;
use conclave_engines::tendermint::message::{Message, PRECOMMIT, PREVOTE, Precommit, Proposal};
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::message::{Batch, SignedRequest};
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::types::{Sequence, View};
use std::sync::Arc;

impl Honest for Tendermint {
    fn start(from: Recovery) -> Recovered<Self> {
        Self::recover(from.config, from.records, from.tip, from.now)
            .map_err(|error| error.to_string().into())
    }

    fn proposed(message: &Message) -> Option<(Statement, &Arc<Batch>)> {
        let Message::Proposal(Proposal { vote, batch, .. }) = message else { return None };
        Some((vote.statement, batch))
    }

    fn proposal(vote: Vote, batch: Arc<Batch>) -> Message {
        Message::Proposal(Proposal { vote, polka: None, previous: None, batch })
    }

    fn votes(vote: Vote) -> [Message; 2] {
        [Message::Prevote(vote), Message::Precommit(Precommit { vote, polka: None })]
    }

    /// A precommit for a batch needs its polka, so the other one is for nil.
    fn other_vote(context: &AttackContext, message: &Message, digest: Digest) -> Option<Message> {
        if let Message::Prevote(vote) = message {
            let statement = Statement { digest, ..vote.statement };
            return Some(Message::Prevote(context.vote(PREVOTE, statement)));
        }
        let Message::Precommit(Precommit { vote, polka: Some(_) }) = message else { return None };
        let vote = context.vote(PRECOMMIT, Statement { digest: Statement::NIL, ..vote.statement });
        Some(Message::Precommit(Precommit { vote, polka: None }))
    }

    fn forward(requests: Vec<Arc<SignedRequest>>) -> Message {
        Message::Forward { delivered: Sequence(u64::MAX), requests }
    }

    fn shows_proposal(message: &Message) -> bool {
        matches!(message, Message::Proposed(_))
    }

    /// A prevote for nil. Those of f+1 replicas would end the round, or draw the others into it.
    fn unrest(context: &AttackContext, status: &EngineStatus, ahead: u64) -> Message {
        let statement = Statement {
            epoch: status.epoch,
            view: View(status.view.saturating_add(ahead)),
            sequence: status.proven.next(),
            digest: Statement::NIL,
        };
        Message::Prevote(context.vote(PREVOTE, statement))
    }

    /// No message of its own changes a round. The prevotes of [`Self::unrest`] contradict those of the honest half.
    fn other_view_change(_: &AttackContext, _: &Message) -> Option<Message> {
        None
    }
}
