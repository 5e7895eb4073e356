//! Snapshots that operators save, and restore when a ledger is lost.

use crate::check::Fact;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use crate::node::Node;
use crate::node::disk::LedgerDisk;
use crate::random::Random;
use conclave_consensus::host::restoring;
use conclave_crypto::digest::Digest;
use conclave_ledger::ledger::{LedgerHandle, StateAt};
use conclave_ledger::snapshot_file::{self, SnapshotWriter};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

/// Runs of a thousand in which a lost ledger is restored from a snapshot.
const PERMILLE: u64 = 300;

/// A state that a replica has pinned. The bytes of its snapshot are made only if it is restored.
#[derive(Clone)]
struct Saved(LedgerHandle<LedgerDisk>, TransferTarget, StateAt);

/// The snapshots of a run. They have a generator of their own, so that they change no run in which none is restored.
pub(crate) struct Backups {
    random: Random,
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
    fn take(&mut self, is_asked: bool) -> Option<Vec<u8>> {
        let is_newest = is_asked || self.are_used && self.random.chance(500);
        let Saved(ledger, target, state) =
            if is_newest { &self.newest } else { &self.older }.clone()?;
        let chunks: Result<Vec<_>, _> = SnapshotWriter::new(ledger, target, state).ok()?.collect();
        Some(chunks.ok()?.concat())
    }
}

impl<E: Simulated> Node<E> {
    /// Does what `snapshot restore` does for a replica that has just lost its ledger, if its operator uses snapshots or
    /// a story asks for it.
    pub(crate) fn restore_snapshot(&mut self, fabric: &mut Fabric, is_asked: bool) {
        let Some(bytes) = fabric.backups.take(is_asked) else { return };
        let (genesis, id, now) = (Arc::clone(&fabric.genesis), ReplicaId(self.id), fabric.now);
        let journal = self.journal.read(0).ok();
        if restoring::check_journal(E::PROTOCOL, &genesis, id, journal.as_deref()).is_err() {
            return;
        }
        // The draft knows of no write to the journal.
        let draft = Arc::new(LedgerDisk::new(Arc::default()));
        let secret = Digest::from_bytes(fabric.backups.random.bytes());
        let (summary, tip) =
            match snapshot_file::restore(&bytes[..], &genesis, None, &secret, &draft) {
                Ok(restored) => restored,
                Err(error) => {
                    return fabric.checks.report("recovery", format!("a snapshot {error}"), now);
                }
            };
        let has_journal = journal.is_some();
        let fits =
            |records| restoring::check_start(E::PROTOCOL, &genesis, id, records, tip).is_ok();
        if summary.version > self.home.consented() || !journal.is_none_or(fits) {
            return;
        }
        self.ledger = Arc::new(draft.beside(Arc::clone(&self.durable)));
        self.must_keep_journal = has_journal;
        fabric.saw(&Fact::Installed { replica: self.id, target: &summary.target });
        let height = summary.target.height();
        fabric.trace.line(now, format_args!("r{id} restored the snapshot of {height}"));
    }
}
