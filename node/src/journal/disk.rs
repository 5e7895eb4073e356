//! Whether the journal's disk answers, which `/readyz` has to know.

use crate::storage::does_not_answer;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Instant;

/// The state of the journal's disk, as its writes show it. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct JournalDisk(Arc<Mutex<DiskState>>);

#[derive(Debug, Default)]
enum DiskState {
    #[default]
    Idle,
    Writing(Instant),
    Failed(String),
}

impl JournalDisk {
    pub(super) fn begin(&self) {
        *self.state() = DiskState::Writing(Instant::now());
    }

    pub(super) fn end(&self) {
        *self.state() = DiskState::Idle;
    }

    pub(super) fn fail(&self, reason: String) {
        *self.state() = DiskState::Failed(reason);
    }

    /// Explains why this replica cannot vote, if its journal's disk is the cause.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.trouble_at(Instant::now())
    }

    fn trouble_at(&self, now: Instant) -> Option<String> {
        match &*self.state() {
            DiskState::Idle => None,
            DiskState::Writing(since) => {
                does_not_answer("journal", now.saturating_duration_since(*since))
            }
            DiskState::Failed(reason) => Some(format!("the journal failed: {reason}")),
        }
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_journal_write_that_hangs_is_reported_within_five_seconds() {
        let disk = JournalDisk::default();
        let after = |seconds| disk.trouble_at(Instant::now() + Duration::from_secs(seconds));
        assert_eq!(after(100), None, "no write is under way");
        disk.begin();
        assert_eq!(after(1), None);
        assert_eq!(after(4), Some("the journal's disk has not responded for 4 s".to_owned()));
        disk.end();
        assert_eq!(after(100), None, "the write has ended");
        disk.fail("input/output error".to_owned());
        assert_eq!(after(0), Some("the journal failed: input/output error".to_owned()));
    }
}
