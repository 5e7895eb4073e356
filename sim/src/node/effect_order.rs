//! Checks whether effects wait for their records: a wrapper around the engine counts the records that it emits.
//!
//! A Commit, a Send that waits for all and the like may leave only once every Persist that was emitted before them is
//! on the disk. They leave in the order in which they were emitted, so that a queue of counts is enough for the check.
//! The code under test is [`DurabilityGate`](conclave_engines::durability_gate::DurabilityGate), which the node uses too.

use conclave_crypto::versions::Capability;
use conclave_engines::durability_gate::JournalWrite;
use conclave_engines::engine::{
    After, DecodeContext, Effect, Engine, HeaderLookup, Input, Record, Reject, SlotStep, ViewStep,
};
use conclave_engines::links::Links;
use conclave_engines::lost_journals::{EchoOrder, EchoRefusal, EchoState};
use conclave_protocol::candidacy::{Candidacy, TransferRefusal};
use conclave_protocol::decision::Committed;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::membership::{Member, Membership};
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::{ClientId, ReplicaId, Sequence, SessionId};
use conclave_protocol::version::Consent;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

/// The number of records that an engine emitted, and of those that are durable.
#[derive(Debug, Default)]
pub(crate) struct RecordCounts {
    emitted: u64,
    durable: u64,
    /// For each effect that has not left and waits for all Persists before it: the number of these.
    waiting: VecDeque<u64>,
}

impl RecordCounts {
    /// Takes in the effects that an engine emitted.
    pub(crate) fn emitted<M>(&mut self, effects: &[Effect<M>]) {
        for effect in effects {
            match effect {
                Effect::Persist(record) => self.emitted += u64::from(!record.lazy),
                effect if waits(effect) => self.waiting.push_back(self.emitted),
                _ => {}
            }
        }
    }

    /// Takes in a write that is on the disk.
    pub(crate) fn written(&mut self, write: &JournalWrite) {
        self.durable += write.records.iter().filter(|record| !record.lazy).count() as u64;
    }

    /// Takes in an effect that leaves. Returns how many records it should have waited for and did not.
    pub(crate) fn leaves<M>(&mut self, effect: &Effect<M>) -> u64 {
        let records = match effect {
            Effect::Send { after: After::Persists(count), .. }
            | Effect::Commit { after: After::Persists(count), .. } => *count,
            effect if waits(effect) => self.waiting.pop_front().unwrap_or(0),
            _ => 0,
        };
        records.saturating_sub(self.durable)
    }
}

/// Whether this effect waits for all that was emitted before it.
fn waits<M>(effect: &Effect<M>) -> bool {
    !matches!(
        effect,
        Effect::Send { after: After::Persists(_), .. }
            | Effect::Commit { after: After::Persists(_), .. }
            | Effect::Persist(_)
            | Effect::Check(_)
            | Effect::ReadReady { .. }
            | Effect::ReadRefused(_)
            | Effect::Reject { .. }
            | Effect::Evidence(_)
    )
}

/// The counts, shared by an engine and its driver. Both are on one thread; the mutex is there because an engine has to
/// be `Send`.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedCounts(Arc<Mutex<RecordCounts>>);

impl SharedCounts {
    pub(crate) fn lock(&self) -> MutexGuard<'_, RecordCounts> {
        self.0.lock()
    }
}

/// An engine whose effects are counted.
pub(crate) struct CountedEngine<E> {
    engine: E,
    order: SharedCounts,
}

impl<E> CountedEngine<E> {
    pub(crate) fn new(engine: E, order: SharedCounts) -> Self {
        Self { engine, order }
    }

    /// The engine inside.
    pub(crate) fn engine(&self) -> &E {
        &self.engine
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the inner engine's method")]
impl<E: Engine> Engine for CountedEngine<E> {
    type Message = E::Message;
    type Progress = E::Progress;

    fn handle(&mut self, input: Input<E::Message>) -> Vec<Effect<E::Message>> {
        let effects = self.engine.handle(input);
        self.order.lock().emitted(&effects);
        effects
    }

    fn observe_links(&mut self, links: &dyn Links) {
        self.engine.observe_links(links);
    }

    fn compare_headers(&mut self, header_at: &HeaderLookup<'_>) {
        self.engine.compare_headers(header_at);
    }

    fn order_echo(&mut self, order: &EchoOrder) -> Result<EchoState, EchoRefusal> {
        self.engine.order_echo(order)
    }

    fn order_transfer(
        &mut self,
        to: Option<ReplicaId>,
    ) -> Result<Vec<Effect<E::Message>>, TransferRefusal> {
        self.engine.order_transfer(to).inspect(|effects| self.order.lock().emitted(effects))
    }

    fn is_handing_over(&self) -> bool {
        self.engine.is_handing_over()
    }

    fn candidacy(&self) -> Option<Candidacy> {
        self.engine.candidacy()
    }

    fn abandon_session(&mut self, client: ClientId, session: SessionId) {
        self.engine.abandon_session(client, session);
    }

    fn decode(
        decode_context: &DecodeContext<E::Progress>,
        from: ReplicaId,
        bytes: &[u8],
    ) -> Result<E::Message, Reject> {
        E::decode(decode_context, from, bytes)
    }

    fn encode(message: &E::Message) -> Vec<u8> {
        E::encode(message)
    }

    fn capability(message: &E::Message) -> Option<Capability> {
        E::capability(message)
    }

    fn bulky(message: &E::Message) -> bool {
        E::bulky(message)
    }

    fn decided(committed: Committed) -> E::Message {
        E::decided(committed)
    }

    fn membership(&self) -> Arc<Membership> {
        self.engine.membership()
    }

    fn peers(&self) -> Vec<Member> {
        self.engine.peers()
    }

    fn consents(&self) -> Vec<Consent> {
        self.engine.consents()
    }

    fn is_ready_to_vote(&self) -> bool {
        self.engine.is_ready_to_vote()
    }

    fn status(&self) -> EngineStatus {
        self.engine.status()
    }

    fn lease_until_ms(&self) -> u64 {
        self.engine.lease_until_ms()
    }

    fn payloads(message: &E::Message) -> Vec<Payload> {
        E::payloads(message)
    }

    fn slot_step(message: &E::Message) -> Option<SlotStep> {
        E::slot_step(message)
    }

    fn view_step(message: &E::Message) -> Option<ViewStep> {
        E::view_step(message)
    }

    fn no_blocks(after: Sequence) -> Option<E::Message> {
        E::no_blocks(after)
    }

    fn epoch_end_record(end: &EpochEnd) -> Option<Record> {
        E::epoch_end_record(end)
    }

    fn epoch_ended(end: EpochEnd) -> Option<E::Message> {
        E::epoch_ended(end)
    }

    fn learned_timeout_ms(&self) -> Option<u64> {
        self.engine.learned_timeout_ms()
    }

    fn buffered(&self) -> usize {
        self.engine.buffered()
    }

    fn height_of(&self, peer: ReplicaId) -> Option<Sequence> {
        self.engine.height_of(peer)
    }

    fn rejoining_peers(&self) -> BTreeSet<ReplicaId> {
        self.engine.rejoining_peers()
    }

    fn peers_that_lost_entries(&self) -> BTreeSet<ReplicaId> {
        self.engine.peers_that_lost_entries()
    }

    fn decode_context(&self) -> DecodeContext<E::Progress> {
        self.engine.decode_context()
    }

    fn shutdown(&mut self) -> Vec<Record> {
        self.engine.shutdown()
    }
}

impl<E: fmt::Display> fmt::Display for CountedEngine<E> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.engine.fmt(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_engines::durability_gate::WriteNumber;
    use conclave_engines::engine::{JournalKey, To};
    use conclave_engines::pbft::message::Message;
    use conclave_protocol::types::{Epoch, View};

    fn persist(lazy: bool) -> Record {
        Record { key: JournalKey::Named(1), bytes: Vec::new(), lazy }
    }

    fn send(after: After) -> Effect<Message> {
        let message = Message::Suspect { epoch: Epoch(0), view: View(0) };
        Effect::Send { to: To::Others, message, after }
    }

    #[test]
    fn an_effect_that_leaves_before_its_records_is_seen() {
        let all = send(After::All);
        let effects = [
            all.clone(),
            Effect::Persist(persist(false)),
            Effect::Persist(persist(true)),
            send(After::Persists(0)),
            all.clone(),
        ];
        let write = JournalWrite { number: WriteNumber(1), records: vec![persist(false)] };
        for (synced, early) in [(false, 1), (true, 0)] {
            let mut order = RecordCounts::default();
            order.emitted(&effects);
            assert_eq!(order.leaves(&all), 0);
            assert_eq!(order.leaves(&send(After::Persists(0))), 0);
            if synced {
                order.written(&write);
            }
            assert_eq!(order.leaves(&all), early);
        }
    }
}
