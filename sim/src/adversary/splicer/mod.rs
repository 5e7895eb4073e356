//! The splicer: it puts true values and true proofs where they do not belong.
//!
//! Tries: in any message to a replica or a client, replaces any field with a value of the same type that it has seen at
//! another height, round, epoch or batch, and signs again whatever is its own. It also sends each value as every other
//! kind of message that could hold it. It knows messages only by their [structure](crate::structure).
//! Stopped by: whichever rule ties that field to the rest; this attack looks for the one that is missing.

mod memory;
mod signing;
mod splice;

use self::memory::Memory;
use super::{Adversary, Attack, Make, TraitorContext, Verdict};
use crate::random::Random;
use crate::structure::{Structure, decode};
use conclave_config::Protocol;
use conclave_consensus::agreement::{pbft, tendermint};
use conclave_consensus::clients::frames::client_wire::NodeFrame;
use conclave_consensus::clients::frames::feed_wire::Report;
use conclave_consensus::clients::frames::page_wire::PageReply;
use conclave_consensus::clients::frames::read_batch::{ReadBatch, Results};
use conclave_consensus::common::outcome::State;
use conclave_consensus::common::types::{ReplicaId, Sequence};
use conclave_consensus::common::wire;
use conclave_consensus::state_sync::TransferMessage;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

/// The attack's name.
pub(crate) const NAME: &str = "splicer";

/// The first message of a kind is spliced so often, and the n-th an n-th as often. Rare kinds have the subtle rules.
const SPLICES: u64 = 48;

pub(super) fn attack() -> Attack {
    Attack {
        name: NAME,
        tries: "replaces any field or proof of any message with a true one from elsewhere",
        make: Make::Replica(|random| {
            let withheld = *random.pick(&[0, 50, 300]);
            let (memory, counts, outer) = Default::default();
            Box::new(Splicer { random: random.fork(), memory, counts, outer, withheld })
        }),
    }
}

struct Splicer {
    random: Random,
    memory: Memory,
    /// How many messages of each kind it has seen.
    counts: BTreeMap<splice::Kind, u64>,
    /// The variants that hold a further variant.
    outer: BTreeSet<u8>,
    /// Messages of a thousand whose lies are not followed by the truth, so that rounds and views fail too.
    withheld: u64,
}

impl Splicer {
    /// Remembers a message, and returns some lies that are made of it.
    fn lies<T: Serialize + DeserializeOwned>(
        &mut self,
        context: Option<&TraitorContext<'_>>,
        message: &T,
    ) -> Vec<T> {
        let truth = Structure::of(message);
        self.memory.keep(&truth);
        self.outer.extend(splice::outer_variant(&truth));
        let seen = self.counts.entry(splice::kind_of(&truth)).or_default();
        *seen += 1;
        let count = (SPLICES + self.random.below(*seen)) / *seen;
        let lie = |_| {
            let mut lie = splice::once(&truth, &self.memory, &mut self.random);
            if self.random.chance(300) {
                lie = splice::once(
                    &Structure::of(&decode::<T>(&lie)?),
                    &self.memory,
                    &mut self.random,
                );
            }
            if let Some(context) = context.filter(|_| self.random.chance(850)) {
                lie = signing::again::<T>(context, &truth, lie, &mut self.random)?;
            }
            decode(&lie).filter(|_| lie != truth.bytes)
        };
        (0..count).filter_map(lie).collect()
    }

    fn before<T: Clone + Serialize + DeserializeOwned>(
        &mut self,
        context: &TraitorContext<'_>,
        message: &T,
    ) -> Verdict<T> {
        let mut sent = self.lies(Some(context), message);
        sent.extend((!self.random.chance(self.withheld)).then(|| message.clone()));
        Verdict::Instead(sent)
    }

    fn alter<T: Serialize + DeserializeOwned>(&mut self, reply: &mut T) {
        if let Some(lie) = self.lies(None, reply).pop() {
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
        let mut lies = self.lies(Some(context), &message);
        for made in proofs
            .iter()
            .flat_map(|proof| splice::holders::<T>(proof, &self.outer))
            .collect::<Vec<_>>()
        {
            lies.extend(self.lies(Some(context), &made));
            lies.push(made);
        }
        let others = context.others();
        for lie in lies {
            context.send_frame_later(*self.random.pick(&others), wire::encode(&lie), 0);
        }
    }
}

impl Adversary for Splicer {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &pbft::message::Message,
    ) -> Verdict<pbft::message::Message> {
        self.before(context, message)
    }

    fn sending_tendermint(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &tendermint::message::Message,
    ) -> Verdict<tendermint::message::Message> {
        self.before(context, message)
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        frame: &[u8],
        message: Option<&pbft::message::Message>,
    ) -> bool {
        let proofs = message.map(|it| self.memory.count(context, from, it)).unwrap_or_default();
        if context.protocol == Protocol::Tendermint {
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
    ) -> Verdict<TransferMessage> {
        self.before(context, message)
    }

    fn answering(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: u16,
        frame: &NodeFrame,
    ) -> Verdict<NodeFrame> {
        self.before(context, frame)
    }

    fn reading(&mut self, _: &ReadBatch<'_>, height: &mut Sequence, results: &mut Results) {
        self.alter(height);
        self.alter(results);
    }

    fn reading_stale(&mut self, _: &[u8], state: &mut State) {
        self.alter(state);
    }

    fn paging(&mut self, reply: &mut PageReply) {
        self.alter(reply);
    }

    fn reporting(&mut self, report: &mut Report) -> bool {
        self.alter(report);
        true
    }
}
