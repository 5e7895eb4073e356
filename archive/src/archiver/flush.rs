//! Archives the last writes before a replica stops cleanly.

use super::Replica;
use conclave_ledger::blocks::StoredBlock;
use conclave_ledger::storage::Storage;
use conclave_protocol::types::Sequence;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

/// The wait for a checkpoint above the last write, and for a store that has failed. A working cluster makes one within three seconds.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(5);

/// The longest wait for the uploads.
const WAIT_MAX: Duration = Duration::from_secs(30);

const PAUSE: Duration = Duration::from_millis(10);

/// Lets a replica wait for its [`Archiver`](super::Archiver).
pub struct Flush<S>(pub(super) Replica<S>);

/// What an archiver and a flush tell each other.
#[derive(Default)]
pub(super) struct Flushing {
    /// Whether stable blocks must no longer wait for their interval.
    pub(super) is_wanted: AtomicBool,
    /// The last block whose state the archive gives.
    pub(super) restored: AtomicU64,
}

impl<S: Storage> Flush<S> {
    /// Waits, for a bounded time, until the archive has every request that is executed by now. The replica must still run.
    pub fn wait(&self) {
        let (began, wanted) = (Instant::now(), self.last_request());
        self.0.flushing.is_wanted.store(true, Relaxed);
        while self.restored() < wanted && began.elapsed() < self.obstacle().1 {
            std::thread::sleep(PAUSE);
        }
    }

    /// After a wait, warns of the requests that the archive lacks. The replica must have stopped, or more may follow.
    pub fn report(&self) {
        let (restored, last) = (self.restored(), self.last_request());
        if self.0.flushing.is_wanted.load(Relaxed) && restored < last {
            let (first, (why, _)) = (restored.next(), self.obstacle());
            tracing::warn!(
                "the archive lacks the blocks from {first} to {last} until this replica runs again: {why}"
            );
        }
    }

    fn restored(&self) -> Sequence {
        Sequence(self.0.flushing.restored.load(Relaxed))
    }

    fn last_request(&self) -> Sequence {
        let ledger = &self.0.ledger;
        last_request(ledger.height().unwrap_or_default(), |height| {
            ledger.block(height).ok().flatten()
        })
    }

    /// Why the archive is behind, and how long that is worth waiting for.
    fn obstacle(&self) -> (String, Duration) {
        let status = self.0.status.lock().clone();
        let stable = self.0.ledger.certified_state().map(|(target, _)| target.height());
        match status.trouble {
            Some(trouble) => (trouble, CHECKPOINT_WAIT),
            None if status.height.is_none() => {
                ("the store does not reply".to_owned(), CHECKPOINT_WAIT)
            }
            None if stable <= Some(self.restored()) => {
                ("no checkpoint covers them yet".to_owned(), CHECKPOINT_WAIT)
            }
            None => ("the upload has not ended".to_owned(), WAIT_MAX),
        }
    }
}

/// The height of a ledger's last block that has a request, or that cannot be read.
pub fn last_request(tip: Sequence, block: impl Fn(Sequence) -> Option<StoredBlock>) -> Sequence {
    let mut heights = (1..=tip.0).rev().map(Sequence);
    heights.find(|it| block(*it).is_none_or(|it| !it.batch.requests.is_empty())).unwrap_or_default()
}
