//! Backpressure from checkpoints: how a leader slows down while they fall behind.
//!
//! The log may grow only so far beyond the last checkpoint. A leader that proposed at full speed up to that limit would
//! then stall every client until the checkpoint is done, which takes seconds in a large state. So once the log is more
//! than an interval ahead, the leader spreads the remaining slots over the time that the checkpoint is likely to take.
//! Clients then wait a little for each batch, and never long for one.

use conclave_protocol::membership::Limits;
use conclave_protocol::types::Sequence;

/// Hosts tick this often, so a shorter gap between batches would be rounded up to it. Milliseconds.
const GAP_MS_MIN: u64 = 10;

/// How far, and for how long, the log has been ahead of the last checkpoint.
#[derive(Clone, Debug)]
pub(crate) struct CheckpointLag {
    interval: u64,
    /// How many slots the log may have above the last checkpoint.
    slots_max: u64,
    gap_ms_max: u64,
    checkpoint: Sequence,
    /// Since when the next checkpoint is awaited.
    since_ms: Option<u64>,
    /// How long the last checkpoint was awaited.
    last_took_ms: u64,
    /// When the next batch may be proposed, unless a checkpoint comes first.
    next_ms: u64,
}

impl CheckpointLag {
    /// For a log that may have `slots_max` slots above its last checkpoint.
    pub(crate) fn new(limits: &Limits, slots_max: u64) -> Self {
        Self {
            interval: limits.checkpoint_interval.max(1),
            slots_max,
            // Well below the time after which the others would replace the leader.
            gap_ms_max: limits.view_change_timeout_ms / 4,
            checkpoint: Sequence(0),
            since_ms: None,
            last_took_ms: 0,
            next_ms: 0,
        }
    }

    /// Notes the height of the last checkpoint.
    pub(crate) fn on_checkpoint(&mut self, height: Sequence, now_ms: u64) {
        if height > self.checkpoint {
            self.checkpoint = height;
            self.last_took_ms = self.since_ms.take().map_or(0, |since| now_ms - since);
            self.next_ms = 0;
        }
    }

    /// Whether this slot is more than an interval above the last checkpoint, so that the leader may have delayed it.
    pub(crate) fn lags_at(&self, sequence: Sequence) -> bool {
        self.slots_to(sequence) > self.interval
    }

    /// Whether the gap after the last batch has passed.
    pub(crate) fn allows_batch(&self, now_ms: u64) -> bool {
        now_ms >= self.next_ms
    }

    /// Notes that this leader proposed a batch, and sets the gap before the next one.
    pub(crate) fn on_proposed(&mut self, sequence: Sequence, now_ms: u64) {
        if !self.lags_at(sequence.next()) {
            return;
        }
        let waited_ms = now_ms - *self.since_ms.get_or_insert(now_ms);
        let slots_left = self.slots_max.saturating_sub(self.slots_to(sequence)).max(1);
        // The second term takes over when this checkpoint takes longer than the last one did.
        let gap_ms = (self.last_took_ms / self.interval).max(waited_ms / slots_left);
        if gap_ms >= GAP_MS_MIN {
            self.next_ms = now_ms + gap_ms.min(self.gap_ms_max);
        }
    }

    fn slots_to(&self, sequence: Sequence) -> u64 {
        sequence.0.saturating_sub(self.checkpoint.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a leader that has a batch every `batch_ms`, over a ledger whose checkpoints take `job_ms` each, one after the
    /// other. Returns the longest time between two batches, and the time that ten intervals took.
    fn run(batch_ms: u64, job_ms: u64) -> (u64, u64) {
        let limits = Limits::default();
        let interval = limits.checkpoint_interval;
        let mut lag = CheckpointLag::new(&limits, limits.window);
        let (mut proposed, mut proposed_ms, mut longest_ms) = (0, 0, 0);
        let (mut checkpoint, mut job_ends_ms) = (0, None);
        let mut now_ms = 0;
        while proposed < 10 * interval {
            now_ms += 1;
            if job_ends_ms.take_if(|end| *end <= now_ms).is_some() {
                checkpoint += interval;
                lag.on_checkpoint(Sequence(checkpoint), now_ms);
            }
            let has_slot = proposed < checkpoint + limits.window;
            if has_slot && now_ms >= proposed_ms + batch_ms && lag.allows_batch(now_ms) {
                proposed += 1;
                lag.on_proposed(Sequence(proposed), now_ms);
                longest_ms = longest_ms.max(now_ms - proposed_ms);
                proposed_ms = now_ms;
            }
            if proposed >= checkpoint + interval {
                job_ends_ms.get_or_insert(now_ms + job_ms);
            }
        }
        (longest_ms, now_ms)
    }

    #[test]
    fn checkpoints_that_keep_up_delay_no_batch() {
        assert_eq!(run(1, 20), (1, 1_280));
        assert_eq!(run(30, 1_500), (30, 38_400));
    }

    #[test]
    fn slow_checkpoints_delay_each_batch_by_at_most_a_quarter_timeout() {
        for job_ms in [4_000, 8_000] {
            let (longest_ms, total_ms) = run(30, job_ms);
            assert!(longest_ms <= 250, "a stall of {longest_ms} ms with jobs of {job_ms} ms");
            // The leader keeps slots in reserve for a job that takes longer, which costs up to a quarter of the time.
            assert!(total_ms <= 10 * job_ms * 5 / 4, "ten intervals took {total_ms} ms");
        }
    }
}
