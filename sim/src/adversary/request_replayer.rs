//! A replica that keeps the queues full of old requests.
//!
//! Tries: forwards executed requests again and again, so that they take their clients' turns and new requests wait behind them.
//! Stopped by: a leader orders a request that it knows to be decided only in the room that new requests leave.

use super::{Adversary, Attack, Make, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_engines::tendermint::message::Message as TendermintMessage;
use conclave_ledger::executor::Executed;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use std::sync::Arc;

/// The old requests that it keeps: more than f+1 small batches hold.
const KEPT_MAX: usize = 32;

pub(super) fn attack() -> Attack {
    Attack {
        name: "request-replayer",
        tries: "forwards old requests after each block",
        make: Make::Replica(|_| Box::new(OldRequests::default())),
    }
}

/// The first requests that a liar has seen.
#[derive(Default)]
pub(super) struct OldRequests(Vec<Arc<SignedRequest>>);

impl OldRequests {
    pub(super) fn keep(&mut self, requests: &[Arc<SignedRequest>]) {
        for request in requests {
            if self.0.len() < KEPT_MAX && !self.0.contains(request) {
                self.0.push(Arc::clone(request));
            }
        }
    }

    /// Forwards them, and with Tendermint claims the highest possible height.
    pub(super) fn forward(&self, context: &mut TraitorContext<'_>, to: ReplicaId) {
        let (delivered, requests) = (Sequence(u64::MAX), self.0.clone());
        if context.protocol.rotates() {
            let replay = TendermintMessage::Forward { delivered, requests };
            context.send_frame_later(to, wire::encode(&replay), 0);
        } else {
            context.send(to, &Message::Forward(requests));
        }
    }
}

impl Adversary for OldRequests {
    fn executed(&mut self, context: &mut TraitorContext<'_>, block: &Executed) {
        self.keep(&block.batch.requests);
        context.others().into_iter().for_each(|to| self.forward(context, to));
    }
}
