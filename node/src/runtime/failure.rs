//! How a run of the node ends: any thread reports a reason, and the first one counts.

use conclave_protocol::membership::Member;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Why a run of the node ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopReason {
    /// The node was asked to stop.
    Stopped,
    /// The journal is proven rolled back; the next start asks to rejoin.
    RolledBack(String),
    /// The storage failed; what the disk holds is unknown.
    Storage(String),
    /// The thread of this name panicked.
    Panicked(String),
    /// The engine cannot go on.
    Halted(String),
    /// This replica has another key or address from now on; the next run begins with this entry.
    EntryChanged(Box<Member>),
    /// The cluster has removed this replica, and needs it no longer.
    Removed,
}

impl std::fmt::Display for StopReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StopReason::Stopped => write!(f, "it was asked to"),
            StopReason::RolledBack(reason) => write!(f, "the journal was rolled back: {reason}"),
            StopReason::Storage(reason) => write!(f, "the storage failed: {reason}"),
            StopReason::Panicked(thread) => write!(f, "its {thread} thread panicked"),
            StopReason::Halted(reason) => write!(f, "{reason}"),
            StopReason::EntryChanged(_) => write!(f, "it starts again with its new key or address"),
            StopReason::Removed => write!(f, "the cluster has removed it"),
        }
    }
}

/// Collects the reason for which a run ends: any thread reports it, and the run waits for it.
#[derive(Default)]
pub struct Failure {
    ended: Mutex<Option<StopReason>>,
    changed: Condvar,
    pub(super) diverged: AtomicU64,
    pub(super) rolled_back: AtomicBool,
    /// How often the ledger was found to differ from a certified state.
    pub(super) divergences: AtomicU64,
}

impl Failure {
    /// Ends the run; the first report counts.
    pub fn end(&self, ended: StopReason) {
        let mut slot = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        if slot.is_none() {
            *slot = Some(ended);
        }
        drop(slot);
        self.changed.notify_all();
    }

    /// Ends the run because the storage failed.
    pub fn storage(&self, error: &StorageError) {
        tracing::error!(%error, "the storage failed; this replica stops");
        self.end(StopReason::Storage(error.to_string()));
    }

    /// Ends the run because the journal is proven rolled back.
    pub fn rolled_back(&self, reason: String) {
        self.rolled_back.store(true, Ordering::Relaxed);
        tracing::error!(%reason, "the journal was rolled back; this replica asks to rejoin");
        self.end(StopReason::RolledBack(reason));
    }

    /// Ends the run because the engine cannot go on.
    pub fn halt(&self, reason: String) {
        tracing::error!(%reason, "this replica halts");
        self.end(StopReason::Halted(reason));
    }

    /// Notes that the ledger differs from the certified state at this height.
    pub fn diverged(&self, height: Sequence) {
        self.diverged.store(height.0.max(1), Ordering::Relaxed);
        self.divergences.fetch_add(1, Ordering::Relaxed);
    }

    /// Notes that the certified state is in place.
    pub fn recovered(&self) {
        self.diverged.store(0, Ordering::Relaxed);
    }

    /// Returns a guard for the thread of this name. A panic of the thread that holds it ends the run instead of leaving
    /// it half alive.
    pub(crate) fn watch(self: &Arc<Self>, thread: &str) -> Watch {
        Watch { failure: self.clone(), thread: thread.to_owned() }
    }

    /// Returns the reason for which the run ends, if it does. Its threads may take a while to stop.
    pub(super) fn ended(&self) -> Option<StopReason> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits for the end of the run, but no longer than this.
    pub(crate) fn wait_for(&self, time: Duration) -> Option<StopReason> {
        let slot = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.changed.wait_timeout_while(slot, time, |ended| ended.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.clone()
    }

    /// Waits for the end of the run.
    #[must_use]
    pub fn wait(&self) -> StopReason {
        let mut slot: MutexGuard<'_, Option<StopReason>> =
            self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            if let Some(ended) = &*slot {
                return ended.clone();
            }
            slot = self.changed.wait(slot).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

/// The guard of a thread: ends the run if it is dropped by a panic.
pub(crate) struct Watch {
    failure: Arc<Failure>,
    thread: String,
}

impl Drop for Watch {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.failure.end(StopReason::Panicked(std::mem::take(&mut self.thread)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_panics_ends_the_run_and_is_named() {
        let failure = Arc::new(Failure::default());
        let watch = failure.watch("replica");
        let thread = std::thread::spawn(move || {
            let _watch = watch;
            panic!("as the test wants it");
        });
        assert_eq!(failure.wait(), StopReason::Panicked("replica".to_owned()));
        assert!(thread.join().is_err());
    }
}
