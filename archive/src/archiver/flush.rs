//! Archives the last writes before a replica stops cleanly.

use super::Replica;
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::ledger::StoredBlock;
use conclave_consensus::execution::storage::Storage;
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
    /// Waits until the archive has every request that is executed by now, and warns if it gives up. The replica must still run.
    pub fn wait(&self) {
        let Replica { ledger, status, flushing, .. } = &self.0;
        let (began, tip) = (Instant::now(), ledger.height().unwrap_or_default());
        let wanted = last_request(tip, |height| ledger.block(height).ok().flatten());
        flushing.is_wanted.store(true, Relaxed);
        loop {
            let restored = Sequence(flushing.restored.load(Relaxed));
            if restored >= wanted {
                return;
            }
            let status = status.lock().clone();
            let stable = ledger.certified_state().map(|(target, _)| target.height());
            let (why, limit) = match &status.trouble {
                Some(trouble) => (&trouble[..], CHECKPOINT_WAIT),
                None if status.height.is_none() => ("the store does not reply", CHECKPOINT_WAIT),
                None if stable <= Some(restored) => {
                    ("too few replicas run to certify them", CHECKPOINT_WAIT)
                }
                None => ("the upload takes too long", WAIT_MAX),
            };
            if began.elapsed() >= limit {
                return tracing::warn!(
                    "the archive lacks the blocks from {} to {wanted} until this replica runs again: {why}",
                    restored.next()
                );
            }
            std::thread::sleep(PAUSE);
        }
    }
}

/// The height of a ledger's last block that has a request, or that cannot be read.
pub fn last_request(tip: Sequence, block: impl Fn(Sequence) -> Option<StoredBlock>) -> Sequence {
    let mut heights = (1..=tip.0).rev().map(Sequence);
    heights.find(|it| block(*it).is_none_or(|it| !it.batch.requests.is_empty())).unwrap_or_default()
}
