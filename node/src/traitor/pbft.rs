//! The attacks in the messages of PBFT.

use super::{AttackContext, Honest};
use crate::server::{Recovered, Recovery};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::kind;
use conclave_protocol::message::{Batch, SignedRequest};
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::statements::view_change::{Sealed, ViewChange};
use conclave_protocol::types::{Sequence, View};
use std::sync::Arc;

impl Honest for Pbft {
    fn start(from: Recovery) -> Recovered<Self> {
        Self::recover(from.config, from.records, from.tip, from.now)
            .map_err(|error| error.to_string().into())
    }

    fn proposed(message: &Message) -> Option<(Statement, &Arc<Batch>)> {
        let Message::PrePrepare(PrePrepare { vote, batch, .. }) = message else { return None };
        Some((vote.statement, batch))
    }

    fn proposal(vote: Vote, batch: Arc<Batch>) -> Message {
        Message::PrePrepare(PrePrepare::new(vote, batch))
    }

    fn votes(vote: Vote) -> [Message; 2] {
        [Message::Prepare(vote), Message::Commit(vote)]
    }

    fn other_vote(context: &AttackContext, message: &Message, digest: Digest) -> Option<Message> {
        let other = |kind, vote: &Vote| context.vote(kind, Statement { digest, ..vote.statement });
        if let Message::Prepare(vote) = message {
            return Some(Message::Prepare(other(kind::PREPARE, vote)));
        }
        let Message::Commit(vote) = message else { return None };
        Some(Message::Commit(other(kind::COMMIT, vote)))
    }

    fn forward(requests: Vec<Arc<SignedRequest>>) -> Message {
        Message::Forward(requests)
    }

    fn shows_proposal(message: &Message) -> bool {
        matches!(message, Message::Proposed(_))
    }

    fn unrest(_: &AttackContext, status: &EngineStatus, ahead: u64) -> Message {
        Message::Suspect { epoch: status.epoch, view: View(status.view.saturating_add(ahead)) }
    }

    /// The other VIEW-CHANGE claims that nothing was prepared or proven at all.
    fn other_view_change(context: &AttackContext, message: &Message) -> Option<Message> {
        let Message::ViewChange(sealed) = message else { return None };
        let empty = ViewChange {
            stable: Sequence(0),
            certificate: None,
            prepared: Vec::new(),
            ..sealed.value().clone()
        };
        let signed = Signed::sign(empty, &context.key, &context.cluster);
        Some(Message::ViewChange(Arc::new(Sealed::new(signed))))
    }

    fn question(name: Digest) -> Option<Message> {
        Some(Message::FetchViewChange { name })
    }
}
