//! A PBFT primary that tells the lie of [`lone_leader`](super::lone_leader): it confirms writes to its clients, and
//! tells no other replica what they wrote.
//!
//! It is correct until its first batch of requests. From then on it executes each of its proposals at once, signs the
//! replies, and neither hears nor tells its peers anything. Clients wait for f+1 equal replies, so the lie deceives
//! nobody, and the other replicas choose another primary.

use crate::server::{EngineStart, LostJournal, Recovered, Recovery};
use conclave_consensus::agreement::engine::{
    After, Committed, DecodeContext, Effect, Engine, EngineStatus, Input, Record, Reject,
};
use conclave_consensus::agreement::pbft::message::{Message, PrePrepare};
use conclave_consensus::agreement::pbft::{Pbft, PbftConfig, Progress};
use conclave_consensus::common::membership::Membership;
use conclave_consensus::common::types::{ReplicaId, Sequence};
use conclave_crypto::versions::Feature;
use std::fmt;
use std::sync::Arc;

/// The engine that lies.
pub struct LonePrimary {
    honest: Pbft,
    /// The last batch that was handed to execution, decided or not.
    committed: Sequence,
    lies: bool,
}

/// Returns the start of a node with this engine.
#[must_use]
pub fn start() -> EngineStart<LonePrimary> {
    tracing::warn!("this replica lies to its clients");
    EngineStart { lost_journal: LostJournal::Refuse, hands_over: false, recover }
}

fn recover(from: Recovery) -> Recovered<LonePrimary> {
    let Recovery { id, key, genesis, seed, records, tip, now } = from;
    let committed = tip.height;
    let (honest, effects) = Pbft::recover(PbftConfig { id, key, genesis, seed }, records, tip, now)
        .map_err(|error| error.to_string())?;
    let mut engine = LonePrimary { honest, committed, lies: false };
    let effects = effects.into_iter().filter_map(|effect| engine.rewrite(effect)).collect();
    Ok((engine, effects))
}

impl LonePrimary {
    fn rewrite(&mut self, effect: Effect<Message>) -> Option<Effect<Message>> {
        if let Effect::Send { message: Message::PrePrepare(PrePrepare { vote, batch, .. }), .. } =
            &effect
            && vote.statement.sequence == self.committed.next()
            && !batch.requests.is_empty()
        {
            let (sequence, epoch) = (vote.statement.sequence, vote.statement.epoch);
            (self.committed, self.lies) = (sequence, true);
            let committed =
                Committed { sequence, epoch, batch: Arc::clone(batch), proof: Vec::new() };
            return Some(Effect::Commit { committed, after: After::All });
        }
        if self.lies && matches!(effect, Effect::Send { .. } | Effect::Commit { .. }) {
            return None;
        }
        if let Effect::Commit { committed, .. } = &effect {
            self.committed = committed.sequence;
        }
        Some(effect)
    }
}

impl Engine for LonePrimary {
    type Message = Message;
    type Progress = Progress;

    fn handle(&mut self, input: Input<Message>) -> Vec<Effect<Message>> {
        // The honest half must not learn that batches were executed which it never decided.
        if self.lies && !matches!(input, Input::Requests(_) | Input::Tick { .. }) {
            return Vec::new();
        }
        self.honest.handle(input).into_iter().filter_map(|effect| self.rewrite(effect)).collect()
    }

    fn decode(
        decode_context: &DecodeContext<Progress>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<Message, Reject> {
        Pbft::decode(decode_context, from, bytes)
    }

    fn encode(message: &Message) -> Vec<u8> {
        Pbft::encode(message)
    }

    fn feature(message: &Message) -> Option<Feature> {
        Pbft::feature(message)
    }

    fn bulky(message: &Message) -> bool {
        Pbft::bulky(message)
    }

    fn decided(committed: Committed) -> Message {
        Pbft::decided(committed)
    }

    fn membership(&self) -> Arc<Membership> {
        self.honest.membership()
    }

    fn status(&self) -> EngineStatus {
        self.honest.status()
    }

    fn decode_context(&self) -> DecodeContext<Progress> {
        self.honest.decode_context()
    }

    fn shutdown(&mut self) -> Vec<Record> {
        self.honest.shutdown()
    }
}

impl fmt::Display for LonePrimary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "alone: {}", self.honest)
    }
}
