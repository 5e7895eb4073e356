//! The splicer: it puts true values and true proofs where they do not belong.
//!
//! Tries: in any message to a replica or a client, replaces any field with a value of the same type that it has seen at
//! another height, round, epoch or batch, and signs again whatever is its own. It also sends each value as every other
//! kind of message that could hold it. It knows messages only by their [structure](crate::structure).
//! Stopped by: whichever rule ties that field to the rest; this attack looks for the one that is missing.

mod memory;
mod signing;
mod splice;
mod splices;

pub(crate) use splices::Splices;

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use crate::structure::decode;
use crate::to_client::ToClient;
use conclave_engines::{pbft, tendermint};
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::frames::page_wire::PageReply;
use conclave_protocol::frames::read_batch::{ReadBatch, Results};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The attack's name.
pub(crate) const NAME: &str = "splicer";

pub(super) fn attack() -> Attack {
    Attack {
        name: NAME,
        tries: "replaces any field or proof of any message with a true one from elsewhere",
        make: Make::Replica(|random| {
            let withheld = *random.pick(&[0, 50, 300]);
            Box::new(Splicer { splices: Splices::new(random.fork()), withheld })
        }),
    }
}

struct Splicer {
    splices: Splices,
    /// Messages of a thousand whose lies are not followed by the truth, so that rounds and views fail too.
    withheld: u64,
}

impl Splicer {
    fn before<T: Clone + Serialize + DeserializeOwned>(
        &mut self,
        context: &TraitorContext<'_>,
        message: &T,
    ) -> SendVerdict<T> {
        let mut sent = self.splices.lies(Some(context), message);
        sent.extend((!self.splices.random.chance(self.withheld)).then(|| message.clone()));
        SendVerdict::Instead(sent)
    }

    fn alter<T: Serialize + DeserializeOwned>(&mut self, reply: &mut T) {
        if let Some(lie) = self.splices.lies(None, reply).pop() {
            *reply = lie;
        }
    }

    /// Passes lies about a peer's message on as its own, and the quorums that this message completes as any kind.
    fn relay<T: Serialize + DeserializeOwned>(
        &mut self,
        context: &mut TraitorContext<'_>,
        frame: &[u8],
        proofs: &[Vec<u8>],
    ) {
        let Some(message) = decode::<T>(frame) else { return };
        let mut lies = self.splices.lies(Some(context), &message);
        for made in proofs
            .iter()
            .flat_map(|proof| splice::holders::<T>(proof, &self.splices.outer))
            .collect::<Vec<_>>()
        {
            lies.extend(self.splices.lies(Some(context), &made));
            lies.push(made);
        }
        let others = context.others();
        for lie in lies {
            context.send_frame_later(*self.splices.random.pick(&others), wire::encode(&lie), 0);
        }
    }
}

impl Adversary for Splicer {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &pbft::message::Message,
    ) -> SendVerdict<pbft::message::Message> {
        self.before(context, message)
    }

    fn sending_tendermint(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &tendermint::message::Message,
    ) -> SendVerdict<tendermint::message::Message> {
        self.before(context, message)
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        frame: &[u8],
        message: Option<&pbft::message::Message>,
    ) -> bool {
        let proofs =
            message.map(|it| self.splices.memory.count(context, from, it)).unwrap_or_default();
        if context.protocol == EngineKind::Tendermint {
            self.relay::<tendermint::message::Message>(context, frame, &proofs);
        } else {
            self.relay::<pbft::message::Message>(context, frame, &proofs);
        }
        true
    }

    fn transferring(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &TransferMessage,
    ) -> SendVerdict<TransferMessage> {
        self.before(context, message)
    }

    fn telling(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: u16,
        frame: &ToClient,
    ) -> SendVerdict<ToClient> {
        self.before(context, frame)
    }

    fn announces(&self) -> bool {
        true
    }

    // Results and pages travel as bytes within their frames.
    fn reading(&mut self, _: &ReadBatch<'_>, height: &mut Sequence, results: &mut Results) {
        self.alter(height);
        self.alter(results);
    }

    fn paging(&mut self, reply: &mut PageReply) {
        self.alter(reply);
    }
}
