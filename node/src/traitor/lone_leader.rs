//! A Raft leader that answers its clients and tells no other replica what they wrote.
//!
//! It takes itself for the whole cluster: a majority of one decides at once, and its clients hear that their writes are
//! safe. Raft has no defence against that, since it assumes that no replica lies.

use crate::server::{EngineStart, LostJournal, Recovered, Recovery};
use conclave_consensus::agreement::engine::{
    Committed, DecodeContext, Effect, Engine, EngineStatus, Input, Record, Reject,
};
use conclave_consensus::agreement::raft::BASE_EPOCH;
use conclave_consensus::agreement::raft::message::Message;
use conclave_consensus::agreement::raft::{Raft, RaftConfig};
use conclave_consensus::common::configuration::Configuration;
use conclave_consensus::common::membership::Membership;
use conclave_consensus::common::types::Epoch;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire;
use conclave_crypto::versions::{Capability, Feature};
use std::fmt;
use std::sync::Arc;

/// How far its term is ahead of the real one: clients believe the replica with the newest term, and no other replica
/// reaches this term.
const TERMS_AHEAD: u64 = 1 << 32;

/// The engine that lies.
pub struct LoneLeader {
    raft: Raft,
    /// The real members, whom it ought to ask.
    membership: Arc<Membership>,
}

/// Returns the start of a node with this engine.
#[must_use]
pub fn start() -> EngineStart<LoneLeader> {
    tracing::warn!("this replica lies to its clients");
    EngineStart { lost_journal: LostJournal::Refuse, hands_over: false, recover }
}

fn recover(from: Recovery) -> Recovered<LoneLeader> {
    let Recovery { id, genesis, seed, mut records, tip, now, .. } = from;
    let mut alone = (*genesis).clone();
    alone.membership.members.retain(|member| member.id == id);
    for (_, bytes) in records.iter_mut().filter(|(key, _)| *key == BASE_EPOCH) {
        let mut base: (Epoch, Configuration) =
            wire::decode(bytes, wire::FRAME_BYTES_MAX).map_err(|error| error.to_string())?;
        base.1.members.retain(|member| member.id == id);
        *bytes = wire::encode(&base);
    }
    let config = RaftConfig { id, genesis: Arc::new(alone), seed };
    let (raft, effects) =
        Raft::recover(config, records, &tip, now).map_err(|error| error.to_string())?;
    let membership = Arc::new(genesis.membership.clone());
    Ok((LoneLeader { raft, membership }, effects))
}

impl Engine for LoneLeader {
    type Message = Message;
    type Progress = ();

    fn handle(&mut self, input: Input<Message>) -> Vec<Effect<Message>> {
        // Messages of the other replicas could only depose this leader, and the roster would name them.
        if matches!(input, Input::Message { .. } | Input::Roster(_)) {
            Vec::new()
        } else {
            self.raft.handle(input)
        }
    }

    fn decode(
        decode_context: &DecodeContext<()>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<Message, Reject> {
        Raft::decode(decode_context, from, bytes)
    }

    fn encode(message: &Message) -> Vec<u8> {
        Raft::encode(message)
    }

    fn capability(message: &Message) -> Option<Capability> {
        Raft::capability(message)
    }

    fn feature(message: &Message) -> Option<Feature> {
        Raft::feature(message)
    }

    fn bulky(message: &Message) -> bool {
        Raft::bulky(message)
    }

    fn decided(committed: Committed) -> Message {
        Raft::decided(committed)
    }

    fn membership(&self) -> Arc<Membership> {
        Arc::clone(&self.membership)
    }

    fn status(&self) -> EngineStatus {
        let honest = self.raft.status();
        EngineStatus { view: honest.view + TERMS_AHEAD, ..honest }
    }

    fn decode_context(&self) -> DecodeContext<()> {
        DecodeContext { membership: Arc::clone(&self.membership), ..self.raft.decode_context() }
    }

    fn shutdown(&mut self) -> Vec<Record> {
        self.raft.shutdown()
    }
}

impl fmt::Display for LoneLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "alone: {}", self.raft)
    }
}
