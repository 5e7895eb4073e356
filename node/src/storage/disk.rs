//! Whether the ledger's disk answers. Other threads must not wait for it, and `/readyz` has to know.

use parking_lot::{Mutex, MutexGuard};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A write that takes longer counts as a disk that does not answer. An orchestrator learns of it from `/readyz` within
/// 5 seconds.
const PATIENCE: Duration = Duration::from_secs(3);
/// If the last write without a sync took longer, only threads that own a part of the ledger write to it.
const QUICK: Duration = Duration::from_millis(1);

/// The writes of the ledger that are under way, from any thread. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct LedgerDisk(Arc<Mutex<Writes>>);

#[derive(Debug, Default)]
struct Writes {
    begun: Vec<Instant>,
    last_was_slow: bool,
}

impl LedgerDisk {
    /// Runs a write, and remembers meanwhile that it is under way.
    pub(super) fn write<T>(&self, synced: bool, write: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        self.lock().begun.push(begun);
        let result = write();
        let mut writes = self.lock();
        if let Some(position) = writes.begun.iter().position(|it| *it == begun) {
            writes.begun.swap_remove(position);
        }
        if !synced {
            writes.last_was_slow = begun.elapsed() > QUICK;
        }
        result
    }

    /// Whether a write may have to wait: one is under way, or the last one was slow.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let writes = self.lock();
        writes.last_was_slow || !writes.begun.is_empty()
    }

    /// Explains why this replica may not go on, if its ledger's disk is the cause.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        does_not_answer("ledger", self.lock().begun.iter().min()?.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, Writes> {
        self.0.lock()
    }
}

/// The free space on the disk that holds this path, as far as this process may use it.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(path).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Whether the disk that holds this path has less than 5 GiB free, and less than a tenth of its size.
pub(super) fn is_nearly_full(path: &Path) -> bool {
    rustix::fs::statvfs(path).is_ok_and(|disk| {
        disk.f_bavail < disk.f_blocks / 10 && disk.f_bavail.saturating_mul(disk.f_frsize) < 5 << 30
    })
}

/// Says that the disk of this database does not answer, if a write has taken too long.
pub(crate) fn does_not_answer(database: &str, took: Duration) -> Option<String> {
    (took > PATIENCE)
        .then(|| format!("the {database}'s disk has not responded for {} s", took.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_busy_during_a_write_and_after_a_slow_one() {
        let disk = LedgerDisk::default();
        assert!(!disk.is_busy());
        let write = || {
            assert!(disk.is_busy() && disk.trouble().is_none());
            std::thread::sleep(2 * QUICK);
        };
        disk.write(true, write);
        assert!(!disk.is_busy(), "a sync may take longer");
        disk.write(false, write);
        assert!(disk.is_busy(), "the last write was slow");
        let since = Instant::now().checked_sub(2 * PATIENCE).expect("this machine ran for longer");
        disk.lock().begun.push(since);
        assert_eq!(disk.trouble().as_deref(), Some("the ledger's disk has not responded for 6 s"));
    }
}
