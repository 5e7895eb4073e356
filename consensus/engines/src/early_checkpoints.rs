//! When a leader marks a batch, so that the block becomes a checkpoint before the interval is full.
//!
//! Proofs of rows and snapshots need a checkpoint above the last write, and only a checkpoint shows that ledgers differ.
//! Nobody can ask for one, since it costs every replica a sync. Instead a busy leader marks a batch when the last
//! checkpoint is two seconds old ([`Marks`]), and an idle one adds an empty marked batch ([`idle_mark_pause_ms`]).
//!
//! The age counts from the moment at which the ledger finished the checkpoint. So marks never queue up behind slow
//! checkpoints, and a ledger that is always busy with regular ones gets none.

use conclave_protocol::decision::HONOURED_AFTER_MS;
use conclave_protocol::message::Batch;
use conclave_protocol::types::{Sequence, Timestamp};

/// The age of the last checkpoint from which on batches are marked, milliseconds.
const AGE_MS: u64 = 2_000;

/// A mark is put off by up to this long if the interval is about to be full. In a large state two checkpoints cost more
/// than one with the same rows, because they rewrite some pages of the trie twice. Milliseconds.
const PUT_OFF_MS: u64 = 1_000;

/// The longest wait for a checkpoint that the ledger seems to work on. After a start the engine does not know the time
/// of the last one, and may expect one for a mark that the ledger has ignored. Milliseconds.
const AWAITED_MS_MAX: u64 = 10_000;

/// How long an idle primary or leader waits before it asks for a checkpoint of the last blocks, milliseconds. The
/// ledger makes none while its time stands still, because clocks were ahead. So the wait doubles with each request that
/// was in vain, up to about an hour.
pub(crate) fn idle_mark_pause_ms(in_vain: u32) -> u64 {
    HONOURED_AFTER_MS << in_vain.min(12)
}

/// Follows the ledger's checkpoints, and says when the next batch has to ask for one.
#[derive(Debug)]
pub(crate) struct Marks {
    interval: u64,
    /// The time of the last delivered block.
    ledger_time: Timestamp,
    /// The last delivered block that is a checkpoint, its time, and when it was delivered.
    begun: (Sequence, Timestamp, u64),
    /// The last checkpoint that the ledger finished, and when.
    finished: (Sequence, u64),
}

impl Marks {
    /// For a ledger at this height, with a regular checkpoint every `interval` blocks.
    pub(crate) fn new(interval: u64, height: Sequence) -> Self {
        let (interval, ledger_time) = (interval.max(1), Timestamp(0));
        Self { interval, ledger_time, begun: (height, ledger_time, 0), finished: (height, 0) }
    }

    /// Notes a batch that is handed to the ledger. The rule by which it becomes a checkpoint is the executor's.
    pub(crate) fn on_delivered(&mut self, sequence: Sequence, batch: &Batch, now_ms: u64) {
        self.ledger_time = self.ledger_time.max(batch.timestamp);
        let (_, last_time, _) = self.begun;
        if sequence.0.is_multiple_of(self.interval)
            || batch.change.is_some()
            || (batch.checkpoint && self.ledger_time >= last_time.plus(HONOURED_AFTER_MS))
        {
            self.begun = (sequence, self.ledger_time, now_ms);
        }
    }

    /// Notes that the ledger has finished a checkpoint, or installed its state.
    pub(crate) fn on_checkpointed(&mut self, height: Sequence, now_ms: u64) {
        self.finished = (height, now_ms);
    }

    /// Whether the batch for this slot has to be marked.
    pub(crate) fn is_due(&self, sequence: Sequence, now_ms: u64) -> bool {
        let ((begun, _, begun_ms), (finished, finished_ms)) = (self.begun, self.finished);
        let since_begun_ms = now_ms.saturating_sub(begun_ms);
        if begun > finished && since_begun_ms < AWAITED_MS_MAX {
            return false;
        }
        let blocks = sequence.0.saturating_sub(begun.0);
        let blocks_left = sequence.0.next_multiple_of(self.interval) - sequence.0;
        let is_nearly_full =
            blocks_left.saturating_mul(since_begun_ms) < blocks.saturating_mul(PUT_OFF_MS);
        let age_ms = now_ms.saturating_sub(finished_ms);
        age_ms >= if is_nearly_full { AGE_MS + PUT_OFF_MS } else { AGE_MS }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const INTERVAL: u64 = 128;

    /// Runs a leader that has a batch every `batch_ms` for a minute, over a ledger whose checkpoints take `job_ms` each.
    /// Returns the times of the marked batches, milliseconds.
    fn marked(batch_ms: u64, job_ms: u64) -> Vec<u64> {
        let mut marks = Marks::new(INTERVAL, Sequence(0));
        let (mut marked, mut jobs) = (Vec::new(), VecDeque::<(Sequence, u64)>::new());
        for now_ms in 1..=60_000 {
            if let Some((height, _)) = jobs.front().copied().filter(|(_, end)| *end <= now_ms) {
                jobs.pop_front();
                marks.on_checkpointed(height, now_ms);
            }
            if now_ms % batch_ms > 0 {
                continue;
            }
            let sequence = Sequence(now_ms / batch_ms);
            let is_due = marks.is_due(sequence, now_ms);
            let batch = Batch::new(Timestamp(now_ms), is_due, None, Vec::new());
            marks.on_delivered(sequence, &batch, now_ms);
            marked.extend(is_due.then_some(now_ms));
            if is_due || sequence.0.is_multiple_of(INTERVAL) {
                let free_ms = jobs.back().map_or(now_ms, |(_, end)| *end);
                jobs.push_back((sequence, free_ms + job_ms));
            }
        }
        marked
    }

    #[test]
    fn a_batch_is_marked_two_seconds_after_the_ledger_finished_the_last_checkpoint() {
        assert_eq!(marked(500, 10)[..3], [2_000, 4_500, 7_000]);
        assert_eq!(marked(500, 4_000)[..3], [2_000, 8_000, 14_000]);
    }

    #[test]
    fn no_batch_is_marked_where_regular_checkpoints_come_soon_enough() {
        // Intervals take 1.3 s, 2.6 s and 4.6 s.
        assert!(marked(10, 10).is_empty());
        assert!(marked(20, 10).is_empty());
        assert_eq!(marked(36, 2_200), [2_016], "only before the first regular checkpoint");
    }

    #[test]
    fn a_mark_that_the_ledger_ignores_holds_up_the_next_one_only_after_a_start() {
        let mark = |time| Batch::new(Timestamp(time), true, None, Vec::new());
        let mut marks = Marks::new(INTERVAL, Sequence(7));
        marks.on_delivered(Sequence(8), &mark(50_000), 0);
        assert!(!marks.is_due(Sequence(9), 9_999) && marks.is_due(Sequence(9), 10_000));
        marks.on_checkpointed(Sequence(8), 10);
        marks.on_delivered(Sequence(9), &mark(50_999), 999);
        assert!(marks.is_due(Sequence(10), 2_010));
    }
}
