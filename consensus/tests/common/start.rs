//! How a harness starts each engine.

use crate::common::fixture::replica_key;
use conclave_engines::byzantine::{EngineConfig, initial_records};
use conclave_engines::engine::{Effect, Engine, JournalKey, Record};
use conclave_engines::pbft::Pbft;
use conclave_engines::raft::{Raft, RaftConfig};
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::{ReplicaId, Timestamp};
use std::sync::Arc;

/// The state from which a replica starts.
pub struct Start {
    pub id: ReplicaId,
    pub genesis: Arc<Genesis>,
    pub journal: Vec<(JournalKey, Vec<u8>)>,
    pub tip: LedgerTip,
    pub seed: u64,
    pub wall: Timestamp,
}

impl Start {
    fn config(&self) -> EngineConfig {
        let (key, genesis) = (Arc::new(replica_key(self.id.0)), Arc::clone(&self.genesis));
        EngineConfig { id: self.id, key, genesis, seed: self.seed }
    }
}

type Started<E> = (E, Vec<Effect<<E as Engine>::Message>>);

/// An engine that golden scripts and clusters can start.
pub trait Startable: Engine + Sized {
    /// The records of a new journal.
    fn initial() -> Vec<Record>;

    fn start(start: Start) -> Started<Self>;
}

impl Startable for Pbft {
    fn initial() -> Vec<Record> {
        initial_records()
    }

    fn start(start: Start) -> Started<Self> {
        Self::recover(start.config(), start.journal, start.tip, start.wall)
            .expect("the engine's own journal")
    }
}

impl Startable for Tendermint {
    fn initial() -> Vec<Record> {
        initial_records()
    }

    fn start(start: Start) -> Started<Self> {
        Self::recover(start.config(), start.journal, start.tip, start.wall)
            .expect("the engine's own journal")
    }
}

impl Startable for Raft {
    fn initial() -> Vec<Record> {
        Self::initial_records()
    }

    fn start(start: Start) -> Started<Self> {
        let Start { id, genesis, journal, tip, seed, wall } = start;
        let config = RaftConfig { id, genesis, seed };
        Self::recover(config, journal, &tip, wall).expect("the engine's own journal")
    }
}
