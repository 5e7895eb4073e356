//! Every harness gives its [`ReplicaHost`] a queue of inputs and a journal in memory.

use conclave_consensus::engine::{Effect, Engine, Input, JournalKey, Record};
use conclave_consensus::host::{ReplicaEvent, ReplicaHost, ReplicaOutput};
use conclave_consensus::types::{Sequence, Timestamp};
use std::collections::{BTreeMap, VecDeque};

/// A host and the inputs that wait for it. Each input gets a step of its own.
pub struct Driver<E: Engine> {
    pub host: ReplicaHost<E>,
    inputs: VecDeque<Input<E::Message>>,
}

impl<E: Engine> Driver<E> {
    /// Takes what an engine's `recover` returns.
    pub fn new((engine, recovered): (E, Vec<Effect<E::Message>>)) -> Self {
        Self { host: ReplicaHost::new(engine, recovered), inputs: VecDeque::new() }
    }

    pub fn engine(&self) -> &E {
        self.host.engine()
    }

    pub fn push(&mut self, input: Input<E::Message>) {
        self.inputs.push_back(input);
    }

    /// Returns the next output. The engine gets an input only when the host has no output left, so that a ledger's
    /// answer comes after the outputs under way, as in a node.
    pub fn poll(&mut self) -> Option<ReplicaOutput<E::Message>> {
        loop {
            if let Some(output) = self.host.poll() {
                return Some(output);
            }
            self.host.handle(ReplicaEvent::Input(self.inputs.pop_front()?));
            // Simulated time stands still during a step, so a tick can be an input like any other.
            self.host.step(None::<fn() -> (u64, Timestamp)>);
        }
    }
}

pub type Journal = BTreeMap<JournalKey, Vec<u8>>;

pub fn journal_of(records: Vec<Record>) -> Journal {
    records.into_iter().map(|record| (record.key, record.bytes)).collect()
}

/// Drops the records of the slots up to this height.
pub fn truncate(journal: &mut Journal, height: Sequence) {
    journal.retain(|key, _| !matches!(key, JournalKey::Sequenced(slot, _) if *slot <= height));
}
