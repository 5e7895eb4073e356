//! Snapshots that operators save, and restore when a ledger is lost.

use crate::disk::LedgerDisk;
use crate::random::Random;
use conclave_ledger::blocks::{LedgerHandle, StateAt};
use conclave_ledger::snapshot_file::SnapshotWriter;
use conclave_protocol::transfer_target::TransferTarget;

/// Runs of a thousand in which a lost ledger is restored from a snapshot.
const PERMILLE: u64 = 300;

/// A state that a replica has pinned. The bytes of its snapshot are made only if it is restored.
#[derive(Clone)]
struct Saved(LedgerHandle<LedgerDisk>, TransferTarget, StateAt);

/// The snapshots of a run. They have a generator of their own, so that they change no run in which none is restored.
pub(crate) struct Backups {
    pub(crate) random: Random,
    /// Whether the operators of this run restore lost ledgers.
    are_used: bool,
    newest: Option<Saved>,
    older: Option<Saved>,
}

impl Default for Backups {
    fn default() -> Self {
        Self::of(0, false)
    }
}

impl Backups {
    /// The snapshots of this seed. Unless they are `allowed`, only a story restores one.
    pub(crate) fn of(seed: u64, allowed: bool) -> Self {
        let mut random = Random::new(seed ^ u64::from_le_bytes(*b"snapshot"));
        Self { are_used: random.chance(PERMILLE) && allowed, random, newest: None, older: None }
    }

    /// Saves a state that a sound replica serves.
    pub(crate) fn save(
        &mut self,
        ledger: &LedgerHandle<LedgerDisk>,
        (target, state): &(TransferTarget, StateAt),
    ) {
        let saved = Saved(ledger.clone(), target.clone(), state.clone());
        if self.are_used && (self.older.is_none() || self.random.chance(200)) {
            self.older = Some(saved.clone());
        }
        self.newest = Some(saved);
    }

    /// The newest state that was saved.
    pub(crate) fn newest(&self) -> Option<(&TransferTarget, &StateAt)> {
        self.newest.as_ref().map(|Saved(_, target, state)| (target, state))
    }

    /// The bytes of some snapshot, if there is one to restore. A ledger may have dropped the block that goes into them.
    pub(crate) fn take(&mut self, is_asked: bool) -> Option<Vec<u8>> {
        let is_newest = is_asked || self.are_used && self.random.chance(500);
        let Saved(ledger, target, state) =
            if is_newest { &self.newest } else { &self.older }.clone()?;
        let chunks: Result<Vec<_>, _> = SnapshotWriter::new(ledger, target, state).ok()?.collect();
        Some(chunks.ok()?.concat())
    }
}
