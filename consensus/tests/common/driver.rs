//! Every harness gives its [`ReplicaHost`] a queue of inputs and a journal in memory.

use conclave_consensus::host::{ReplicaEvent, ReplicaHost, ReplicaOutput};
use conclave_engines::durability_gate::{DurabilityGate, GatedStep, JournalWrite, WriteNumber};
use conclave_engines::engine::{Effect, Engine, Input, JournalKey, Record};
use conclave_protocol::types::{Sequence, Timestamp};
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, VecDeque};

/// An engine and its gate without a host, for tests that look at the effects of single steps.
pub struct Gated<E: Engine> {
    pub engine: E,
    pub gate: DurabilityGate<E::Message>,
}

impl<E: Engine> Gated<E> {
    pub fn new(engine: E) -> Self {
        Self { engine, gate: DurabilityGate::default() }
    }

    pub fn of(host: ReplicaHost<E>) -> Self {
        let (engine, gate) = host.into_parts();
        Self { engine, gate }
    }

    pub fn step(
        &mut self,
        inputs: impl IntoIterator<Item = Input<E::Message>>,
    ) -> GatedStep<E::Message> {
        self.gate.order(inputs.into_iter().flat_map(|input| self.engine.handle(input)).collect())
    }

    pub fn written(&mut self, number: WriteNumber) -> Vec<Effect<E::Message>> {
        self.gate.written(number)
    }
}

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

/// The journal writes under way, each with the time at which its sync ends. They reach the disk in order.
#[derive(Default)]
pub struct PendingWrites(VecDeque<(u64, JournalWrite)>);

impl PendingWrites {
    /// Begins a write whose sync takes from `low` to `high` milliseconds.
    pub fn begin(
        &mut self,
        write: JournalWrite,
        now: u64,
        (low, high): (u64, u64),
        rng: &mut StdRng,
    ) {
        self.0.push_back((now + rng.random_range(low..=high), write));
    }

    /// Takes the oldest write, if its sync has ended by `now`.
    pub fn pop_synced(&mut self, now: u64) -> Option<JournalWrite> {
        self.0.front().filter(|(done, _)| *done <= now)?;
        self.0.pop_front().map(|(_, write)| write)
    }

    /// Cuts the power: some of the writes reach the journal, always the first ones.
    pub fn lose_power(self, journal: &mut Journal, rng: &mut StdRng) {
        let kept = rng.random_range(0..=self.0.len());
        journal.extend(self.into_writes().take(kept).flat_map(|write| journal_of(write.records)));
    }

    pub fn into_writes(self) -> impl Iterator<Item = JournalWrite> {
        self.0.into_iter().map(|(_, write)| write)
    }
}
