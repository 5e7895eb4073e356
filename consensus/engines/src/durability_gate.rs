//! Holds an engine's effects back until the journal records that they depend on are durable. No other module makes an
//! effect wait for the disk.
//!
//! [`DurabilityGate::order`] takes the effects of one step, and returns at most one journal write and the effects that may
//! be carried out at once. All others wait until [`DurabilityGate::written`] says that the writes before them are durable.
//! The engine does not wait for the disk meanwhile, unless the disk is far behind: while one fsync runs, the engine takes
//! further steps, and their records gather into one larger write.
//!
//! Invariant: an effect leaves this module only after every non-lazy [`Record`] that the engine emitted before it is
//! durable. Two kinds may leave earlier: a Send or Commit that names how many Persists it waits for
//! ([`After::Persists`]), and an effect that depends on no record (`rests_on_no_record`). A lazy record is written
//! together with the next record that is not lazy.

use crate::engine::{After, Effect, Record};
use conclave_crypto::{mistake, reached};
use std::collections::VecDeque;

/// The number of a journal write. Writes are numbered from 1 without gaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct WriteNumber(pub u64);

/// Records that become durable together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalWrite {
    /// This write's number; the journal's owner reports it by [`DurabilityGate::written`].
    pub number: WriteNumber,
    /// The records in the order in which the engine emitted them: of several with the same key the last one counts.
    pub records: Vec<Record>,
}

/// The outcome of one step.
#[derive(Debug)]
pub struct GatedStep<M> {
    /// To be written with one sync, after all earlier writes.
    pub write: Option<JournalWrite>,
    /// To be carried out now, in order.
    pub ready: Vec<Effect<M>>,
}

/// Lazy records are forced out once this many wait, so that the list is bounded.
const LAZY_MAX: usize = 1024;

/// The most messages that wait for the journal. While a disk hangs, more come without end. A message that is dropped
/// here might as well be lost on the network, and engines send again what matters.
const SENDS_MAX: usize = 1 << 16;

/// Holds effects back until the records that they depend on are durable.
pub struct DurabilityGate<M> {
    issued: WriteNumber,
    durable: WriteNumber,
    lazy: Vec<Record>,
    waiting: VecDeque<(WriteNumber, Effect<M>)>,
    /// Sends and Commits with the number of Persists that each waits for, in the order in which they were emitted.
    early: VecDeque<(u64, Effect<M>)>,
    /// The number of Persists emitted, and (`persists_durable`) how many of them are durable.
    persists: u64,
    persists_durable: u64,
    /// Writes in flight, each with the number of Persists that are durable once it is.
    writes: VecDeque<(WriteNumber, u64)>,
}

impl<M> Default for DurabilityGate<M> {
    fn default() -> Self {
        Self {
            issued: WriteNumber(0),
            durable: WriteNumber(0),
            lazy: Vec::new(),
            waiting: VecDeque::new(),
            early: VecDeque::new(),
            persists: 0,
            persists_durable: 0,
            writes: VecDeque::new(),
        }
    }
}

impl<M> DurabilityGate<M> {
    /// How many effects wait for the journal.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len() + self.early.len()
    }

    /// Takes the effects of one step, in the order in which the engine emitted them.
    #[must_use]
    pub fn order(&mut self, effects: Vec<Effect<M>>) -> GatedStep<M> {
        let mut records = Vec::new();
        let next = WriteNumber(self.issued.0 + 1);
        let mut ready = Vec::new();
        let mut barrier = self.issued;
        for effect in effects {
            if let Effect::Persist(record) = effect {
                if record.lazy {
                    self.lazy.push(record);
                } else {
                    // Lazy records come first: they were emitted earlier.
                    records.append(&mut self.lazy);
                    records.push(record);
                    barrier = next;
                    self.persists += 1;
                }
            } else if rests_on_no_record(&effect) {
                ready.push(effect);
            } else if let Effect::Send { after: After::Persists(count), .. }
            | Effect::Commit { after: After::Persists(count), .. } = effect
            {
                if count <= self.persists_durable {
                    if !self.waiting.is_empty() {
                        reached!("a vote overtakes what waits for another record");
                    }
                    ready.push(effect);
                } else if self.may_wait(&effect) {
                    reached!("a vote waits for its reservation");
                    self.early.push_back((count, effect));
                }
            } else if self.waiting.is_empty() && barrier <= self.durable {
                ready.push(effect);
            } else if self.may_wait(&effect) {
                self.waiting.push_back((barrier, effect));
            }
        }
        if self.lazy.len() >= LAZY_MAX {
            records.append(&mut self.lazy);
        }
        let write = (!records.is_empty()).then(|| {
            self.issued = next;
            self.writes.push_back((next, self.persists));
            JournalWrite { number: next, records }
        });
        GatedStep { write, ready }
    }

    fn may_wait(&self, effect: &Effect<M>) -> bool {
        !matches!(effect, Effect::Send { .. }) || self.waiting() < SENDS_MAX
    }

    /// Notes that the journal holds every write up to `number`, and returns the effects that may be carried out now.
    ///
    /// # Panics
    /// If `number` was never issued: then the journal's owner is broken.
    #[must_use]
    pub fn written(&mut self, number: WriteNumber) -> Vec<Effect<M>> {
        assert!(number <= self.issued, "write {number:?} was never issued");
        self.durable = self.durable.max(number);
        while let Some((write, count)) = self.writes.front() {
            if *write > self.durable {
                break;
            }
            self.persists_durable = *count;
            self.writes.pop_front();
        }
        let mut ready = Vec::new();
        for (count, effect) in std::mem::take(&mut self.early) {
            if count <= self.persists_durable {
                ready.push(effect);
            } else {
                self.early.push_back((count, effect));
            }
        }
        while let Some((barrier, _)) = self.waiting.front() {
            if *barrier > self.durable {
                break;
            }
            ready.extend(self.waiting.pop_front().map(|(_, effect)| effect));
        }
        ready
    }

    /// The last write of a clean stop: the lazy records that still wait and the engine's `last` ones.
    #[must_use]
    pub fn last_write(&mut self, mut last: Vec<Record>) -> Option<JournalWrite> {
        let mut records = std::mem::take(&mut self.lazy);
        records.append(&mut last);
        (!records.is_empty()).then(|| {
            self.issued = WriteNumber(self.issued.0 + 1);
            JournalWrite { number: self.issued, records }
        })
    }
}

/// Whether an effect may leave at once, whatever waits: questions to other threads, answers to reads, reports of refused
/// messages, and evidence, which a power failure could take back while it waits.
fn rests_on_no_record<M>(effect: &Effect<M>) -> bool {
    use Effect::{Check, Evidence, ReadReady, ReadRefused, Reject};
    matches!(effect, Check(_) | ReadReady { .. } | ReadRefused(_) | Reject { .. } | Evidence(_))
        || overtakes_by_mistake(effect)
}

/// Only a planted mistake lets a Send or a Commit leave before its records are durable.
fn overtakes_by_mistake<M>(effect: &Effect<M>) -> bool {
    (matches!(effect, Effect::Send { .. }) && mistake!("send-overtakes-sync"))
        || (matches!(effect, Effect::Commit { after: After::All, .. })
            && mistake!("commit-overtakes-own-sync"))
}
