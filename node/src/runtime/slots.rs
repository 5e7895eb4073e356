//! The history of the latest slots of the log, for users who watch the cluster work.
//!
//! Nothing is noted unless a client has asked for it within the last seconds: a loaded replica handles thousands of
//! votes a second.

use conclave_engines::engine::{SlotStep, StepKind};
use conclave_protocol::frames::client_wire::SlotHistory;
use conclave_protocol::kv::call::{Implied, OpResult, Reply, Response};
use conclave_protocol::kv::{Answer, OperationResult};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Slots that are remembered.
const SLOTS_MAX: usize = 32;
/// Time after the last question for which notes are taken.
const WATCHED: Duration = Duration::from_secs(5);

/// The latest slots, and when each step was seen here.
pub(crate) struct Slots {
    replica: ReplicaId,
    watched: AtomicBool,
    writes: AtomicU64,
    notes: Mutex<SlotNotes>,
}

#[derive(Default)]
struct SlotNotes {
    asked: Option<Instant>,
    slots: BTreeMap<Sequence, TimedHistory>,
}

struct TimedHistory {
    first: Instant,
    history: SlotHistory,
}

impl TimedHistory {
    fn microseconds(&self) -> u64 {
        u64::try_from(self.first.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

impl SlotNotes {
    /// The slot, unless it is older than all that are remembered.
    fn slot(&mut self, sequence: Sequence) -> Option<&mut TimedHistory> {
        if !self.slots.contains_key(&sequence) {
            if self.slots.len() >= SLOTS_MAX {
                let (oldest, _) = self.slots.first_key_value()?;
                if sequence < *oldest {
                    return None;
                }
                self.slots.pop_first();
            }
            let history = SlotHistory { sequence: sequence.0, ..SlotHistory::default() };
            self.slots.insert(sequence, TimedHistory { first: Instant::now(), history });
        }
        self.slots.get_mut(&sequence)
    }
}

impl Slots {
    pub(crate) fn new(replica: ReplicaId) -> Self {
        Self {
            replica,
            watched: AtomicBool::new(false),
            writes: AtomicU64::new(0),
            notes: Mutex::default(),
        }
    }

    fn notes(&self) -> MutexGuard<'_, SlotNotes> {
        self.notes.lock()
    }

    fn watched(&self) -> bool {
        self.watched.load(Ordering::Relaxed)
    }

    /// Notes a step that a replica took; `from` is `None` for this replica.
    pub(crate) fn step(&self, from: Option<ReplicaId>, step: impl FnOnce() -> Option<SlotStep>) {
        if !self.watched() {
            return;
        }
        let Some(SlotStep { kind, first, last }) = step() else { return };
        let replica = from.unwrap_or(self.replica).0;
        let mut notes = self.notes();
        let first = first.0.max(last.0.saturating_sub(SLOTS_MAX as u64 - 1));
        for sequence in first..=last.0 {
            let Some(slot) = notes.slot(Sequence(sequence)) else { continue };
            let now = slot.microseconds();
            let history = &mut slot.history;
            let steps = match kind {
                StepKind::Proposed => &mut history.proposed,
                StepKind::Prepared => &mut history.prepared,
                StepKind::Committed => &mut history.committed,
            };
            steps.entry(replica).or_insert(now);
        }
    }

    /// Notes that the engine handed a batch of this many requests to execution.
    pub(crate) fn decided(&self, sequence: Sequence, requests: usize) {
        if self.watched()
            && let Some(slot) = self.notes().slot(sequence)
        {
            slot.history.decided = Some(slot.microseconds());
            slot.history.requests = u64::try_from(requests).unwrap_or(u64::MAX);
        }
    }

    /// Notes that the ledger holds all blocks up to this height.
    pub(crate) fn executed(&self, height: Sequence) {
        if self.watched() {
            for (_, slot) in self.notes().slots.range_mut(..=height) {
                let now = slot.microseconds();
                slot.history.executed.get_or_insert(now);
            }
        }
    }

    /// Counts the puts and deletes in the encoded outcomes of a block.
    pub(crate) fn count_writes<'a>(&self, outcomes: impl Iterator<Item = &'a [u8]>) {
        if self.watched() {
            let writes: usize = outcomes.filter_map(writes_in).sum();
            self.writes.fetch_add(writes as u64, Ordering::Relaxed);
        }
    }

    /// The puts and deletes that were counted.
    pub(crate) fn writes(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    /// Returns the notes, the oldest slot first. From now on notes are taken.
    pub(crate) fn ask(&self) -> Vec<SlotHistory> {
        let mut notes = self.notes();
        notes.asked = Some(Instant::now());
        self.watched.store(true, Ordering::Relaxed);
        notes.slots.values().map(|slot| slot.history.clone()).collect()
    }

    /// Stops taking notes once no client has asked for them for [`WATCHED`].
    pub(crate) fn tick(&self) {
        if self.watched() {
            let mut notes = self.notes();
            if notes.asked.is_none_or(|asked| asked.elapsed() > WATCHED) {
                self.watched.store(false, Ordering::Relaxed);
                notes.slots.clear();
            }
        }
    }
}

fn writes_in(outcome: &[u8]) -> Option<usize> {
    let Outcome::Executed(answer) = wire::decode(outcome, wire::FRAME_BYTES_MAX).ok()? else {
        return None;
    };
    if let Some(implied) = Implied::of(&answer) {
        let response = Reply::decode(&answer).ok()?.ok()?.response;
        let puts = if let Response::Op(result) = &response { puts_in(result) } else { 0 };
        return Some(puts + implied.removed.len());
    }
    let Answer::Done { results, .. } = Answer::decode(&answer).ok()? else { return None };
    let is_write = |result: &&OperationResult| {
        matches!(result, OperationResult::Put { .. } | OperationResult::Delete { deleted: true })
    };
    Some(results.iter().filter(is_write).count())
}

fn puts_in(result: &OpResult) -> usize {
    match result {
        OpResult::Put(_) => 1,
        OpResult::Range(_) | OpResult::Delete(_) => 0,
        OpResult::Txn(txn) => txn.results.iter().map(puts_in).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(kind: StepKind, first: u64, last: u64) -> impl FnOnce() -> Option<SlotStep> {
        move || Some(SlotStep { kind, first: Sequence(first), last: Sequence(last) })
    }

    #[test]
    fn steps_of_slots_are_recorded_only_after_a_client_has_asked_for_them() {
        let slots = Slots::new(ReplicaId(1));
        slots.step(None, || panic!("the step is evaluated though no client has asked"));
        assert_eq!(slots.ask(), []);
        slots.step(Some(ReplicaId(0)), step(StepKind::Proposed, 7, 7));
        slots.step(None, step(StepKind::Prepared, 7, 7));
        slots.step(Some(ReplicaId(2)), step(StepKind::Committed, 7, 7));
        slots.decided(Sequence(7), 3);
        slots.executed(Sequence(7));
        let [slot] = &slots.ask()[..] else { panic!("expected exactly one slot") };
        assert_eq!((slot.sequence, slot.requests), (7, 3));
        assert!(slot.proposed.contains_key(&0) && slot.prepared.contains_key(&1));
        assert!(slot.committed.contains_key(&2) && slot.decided <= slot.executed);
    }

    #[test]
    fn reads_do_not_count_as_writes() {
        let results = vec![OperationResult::Put { version: 1 }, OperationResult::Get(None)];
        let answer = wire::encode(&Answer::Done { succeeded: true, results });
        let outcome = wire::encode(&Outcome::Executed(answer));
        let slots = Slots::new(ReplicaId(1));
        let _ = slots.ask();
        slots.count_writes([outcome.as_slice(); 3].into_iter());
        assert_eq!(slots.writes(), 3);
    }

    #[test]
    fn the_latest_slots_are_remembered_whatever_a_replica_claims() {
        let slots = Slots::new(ReplicaId(1));
        let _ = slots.ask();
        slots.step(None, step(StepKind::Committed, 1, 1_000_000));
        slots.step(None, step(StepKind::Prepared, 5, 5));
        let known = slots.ask();
        assert_eq!(known.len(), SLOTS_MAX);
        assert_eq!(known.last().map(|slot| slot.sequence), Some(1_000_000));
    }
}
