//! Deciding when a replica saves a snapshot, and how far it prunes its blocks.
//!
//! A peer that lacks pruned blocks needs a state instead, and then all blocks above that state. So the floor stays at or
//! below every state that this replica serves, and at or below its own snapshot, which is the state that it serves
//! after a restart. Without that snapshot, two replicas that restart could leave a third one with neither state nor
//! blocks, and no checkpoint would become stable again if the fourth is down.
//!
//! For the same reason a replica whose chain begins with a transferred state saves a snapshot at once, and keeps it until it
//! has all older blocks. The copy doubles the state, so a replica that does not prune gives it up if those blocks need the space.

#[cfg(test)]
mod tests;

use conclave_crypto::{mistake, reached, simulation};
use conclave_ledger::blocks::{self, LedgerHandle, StateAt};
use conclave_ledger::own_snapshot::OwnSnapshot;
use conclave_ledger::own_snapshot::saving::{Saving, SavingStep};
use conclave_ledger::prune_gate::PruneGate;
use conclave_ledger::registry;
use conclave_ledger::storage::Storage;
use conclave_protocol::retention::Retention;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;
use std::sync::Arc;

/// The time between two looks at the ledger. The simulator's runs last only seconds. Milliseconds.
const LOOK_MS: u64 = if simulation::ENABLED { 20 } else { 1_000 };

/// The pause between two steps of longer work, which leaves the disk and the processors to agreement. Milliseconds.
const STEP_MS: u64 = 5;

/// The size of a snapshot's write, for which the executor's writes wait. Tests and the simulator have few rows, and still need
/// several steps. Bytes.
const SNAPSHOT_STEP_BYTES: usize =
    if cfg!(test) || simulation::ENABLED { 1 << 10 } else { 512 << 10 };

/// The pause after a snapshot has failed. Milliseconds.
const RETRY_MS: u64 = if simulation::ENABLED { 200 } else { 10_000 };

/// A snapshot leaves this much of the disk free, because a replica stops when a write to its ledger fails. Bytes.
const RESERVE_BYTES: u64 = 256 << 20;

/// One step weighs at most so many blocks, and ends once they have so many bytes.
const WEIGHED_MAX: (u64, u64) = (1_024, 4 << 20);

/// The floor moves when that removes at least one block in so many, since each move costs a compaction.
const MOVES_PER_WINDOW: u64 = 8;

/// The end of an attempt to save a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotOutcome {
    /// It is durable.
    Saved {
        /// The height of its state.
        height: Sequence,
        /// Its size.
        bytes: u64,
    },
    /// The disk is too full for it.
    NoSpace {
        /// The free space.
        free_bytes: u64,
        /// The free space that it takes to go on.
        needed_bytes: u64,
    },
    /// The rows of this replica do not have the certified root.
    Damaged,
}

/// The states that a replica serves, and its chances to fill in older blocks.
#[derive(Clone, Copy)]
pub(super) struct ServedStates<'a> {
    pub(super) newest: &'a (TransferTarget, StateAt),
    /// The height of the oldest state that is still served to some peer.
    pub(super) oldest: Sequence,
    /// Whether blocks are missing that no peer has.
    pub(super) is_unfilled: bool,
}

/// A result of [`Pruner::tick`].
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Pruning {
    /// The ledger's owner has to prune the blocks below this height.
    Floor(Sequence),
    Snapshot(SnapshotOutcome),
}

/// Saves snapshots and chooses the floor. One per storage.
pub(super) struct Pruner<S> {
    storage: Arc<S>,
    ledger: LedgerHandle<S>,
    /// `None` if all blocks are kept.
    pub(super) retention: Option<Retention>,
    /// `None` if the replica has no archive.
    pub(super) prune_gate: Option<Arc<PruneGate>>,
    saving: Option<Saving>,
    /// The last block that was weighed, and the size of the blocks from the snapshot up to it.
    weighed: (Sequence, u64),
    /// Whether the last tick left work for the next one.
    is_busy: bool,
    due_ms: u64,
    /// No snapshot is begun before this time.
    retry_ms: u64,
    /// Whether the disk was too full for a snapshot beside the blocks that are filled in.
    has_given_way: bool,
}

impl<S: Storage> Pruner<S> {
    pub(super) fn new(storage: Arc<S>, ledger: LedgerHandle<S>) -> Self {
        let weighed = (Sequence(0), 0);
        Self {
            storage,
            ledger,
            retention: None,
            prune_gate: None,
            saving: None,
            weighed,
            is_busy: false,
            due_ms: 0,
            retry_ms: 0,
            has_given_way: false,
        }
    }

    /// Milliseconds until the next step of longer work, if there is any.
    pub(super) fn next_step_ms(&self) -> Option<u64> {
        self.is_busy.then_some(STEP_MS)
    }

    /// Does a bounded piece of work, if one is due.
    pub(super) fn tick(
        &mut self,
        served: ServedStates<'_>,
        now_ms: u64,
    ) -> Result<Option<Pruning>, StorageError> {
        if now_ms < self.due_ms {
            return Ok(None);
        }
        self.is_busy = false;
        let done = match self.saving.take() {
            Some(saving) => self.save(saving)?.map(Pruning::Snapshot),
            None => self.look(served, now_ms)?,
        };
        if let Some(Pruning::Snapshot(SnapshotOutcome::NoSpace { .. } | SnapshotOutcome::Damaged)) =
            done
        {
            Saving::abandon(&*self.storage)?;
            self.retry_ms = now_ms + RETRY_MS;
        }
        self.due_ms = now_ms + self.next_step_ms().unwrap_or(LOOK_MS);
        if matches!(done, Some(Pruning::Snapshot(SnapshotOutcome::NoSpace { .. })))
            && self.is_filling_all(served)?
        {
            self.has_given_way = true;
            return Ok(None);
        }
        Ok(done)
    }

    /// Whether this ledger is to have all blocks from the first on, so that it needs a snapshot only for a while.
    fn is_filling_all(&self, served: ServedStates<'_>) -> Result<bool, StorageError> {
        Ok(self.retention.is_none() && !served.is_unfilled && self.ledger.floor()? == Sequence(1))
    }

    /// Moves the floor if it can move. Otherwise begins a snapshot if one is due.
    fn look(
        &mut self,
        served: ServedStates<'_>,
        now_ms: u64,
    ) -> Result<Option<Pruning>, StorageError> {
        let (own, lowest) = (OwnSnapshot::of(&*self.storage)?, blocks::lowest(&*self.storage)?);
        let (newest, state) = served.newest;
        if self.is_filling_all(served)? {
            self.has_given_way |= own.is_some() && self.lacks_space(0).is_some();
            if lowest == Sequence(1) || self.has_given_way {
                if own.is_some() {
                    OwnSnapshot::discard(&*self.storage)?;
                }
                return Ok(None);
            }
        }
        // In cluster version 1 a replica may rely on its peers to have all blocks.
        if newest.height() < lowest || !registry::is_stored_governed(&*state.tables)? {
            return Ok(None);
        }
        let own = own.filter(|own| own.height() >= lowest);
        let (saved, saved_bytes) =
            own.as_ref().map_or((lowest, 0), |own| (own.height(), own.bytes));
        let young = self.oldest_young(lowest, newest)?;
        if let Some(floor) = self.next_floor(served, lowest, young, saved)? {
            return Ok(Some(Pruning::Floor(floor)));
        }
        let is_due = if own.is_none() && lowest > Sequence(1) {
            reached!("a ledger without its older blocks needs a snapshot");
            true
        } else {
            young > saved && self.outweigh((saved, saved_bytes), newest.height())?
        };
        if !is_due || now_ms < self.retry_ms {
            return Ok(None);
        }
        let estimate = own.map_or_else(|| state_bytes(&*self.storage), |own| own.bytes);
        if let Some(failed) = self.lacks_space(estimate) {
            return Ok(Some(Pruning::Snapshot(failed)));
        }
        self.saving = Some(Saving::begin(&*self.storage, served.newest.clone())?);
        self.is_busy = true;
        Ok(None)
    }

    /// The lowest block from `lowest` on that is too young to be pruned. Age is measured by the ledger's time, so a wrong
    /// clock of this machine prunes nothing.
    fn oldest_young(
        &self,
        lowest: Sequence,
        newest: &TransferTarget,
    ) -> Result<Sequence, StorageError> {
        let Some(Retention { keep_ms, .. }) = self.retention else { return Ok(lowest) };
        let since_ms = newest.header.timestamp.0.saturating_sub(keep_ms);
        let (mut low, mut high) = (lowest, newest.height());
        // A binary search, since the time of blocks never goes back.
        while low < high {
            let middle = Sequence(low.0.midpoint(high.0));
            if self.ledger.header(middle)?.is_some_and(|header| header.timestamp.0 < since_ms) {
                low = middle.next();
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// The height to which the floor moves now, if it moves. `saved` is the height of the snapshot.
    fn next_floor(
        &self,
        served: ServedStates<'_>,
        lowest: Sequence,
        young: Sequence,
        saved: Sequence,
    ) -> Result<Option<Sequence>, StorageError> {
        let newest = served.newest.0.height();
        // A start checks the blocks above the last checkpoint, and a state that needs no signatures may lie above that.
        let stable =
            self.ledger.stable(self.ledger.height()?)?.map_or(lowest, |it| it.checkpoint.height);
        let (saved, pinned) = Self::kept_states(&served, saved);
        let (floor, next) = (self.ledger.floor()?, young.min(stable).min(saved).min(pinned));
        let removed = next.0.saturating_sub(floor.0);
        let is_worth_it = next == saved || removed * MOVES_PER_WINDOW >= newest.0 - floor.0;
        let wanted = (next > lowest && is_worth_it).then_some(next);
        Ok(match self.prune_gate.as_ref().filter(|_| !mistake!("pruned-before-archived")) {
            Some(prune_gate) => prune_gate.allow(wanted),
            None => wanted,
        })
    }

    /// The heights of the snapshot and of the oldest state that is served. A peer needs the blocks above both.
    fn kept_states(served: &ServedStates<'_>, saved: Sequence) -> (Sequence, Sequence) {
        if mistake!("pruned-above-snapshot") {
            return (served.newest.0.height(), served.oldest);
        }
        if mistake!("pruned-above-pin") {
            return (saved, served.newest.0.height());
        }
        (saved, served.oldest)
    }

    /// Weighs further blocks between the snapshot and `newest`, and returns whether they call for a new snapshot. So the
    /// snapshots never write much more than the blocks do.
    fn outweigh(
        &mut self,
        (saved, saved_bytes): (Sequence, u64),
        newest: Sequence,
    ) -> Result<bool, StorageError> {
        let Some(retention) = self.retention else { return Ok(false) };
        let enough = retention.snapshot_after_bytes.max(saved_bytes);
        let (mut height, mut bytes) =
            if self.weighed.0 > saved { self.weighed } else { (saved, 0) };
        let (last, most) = (newest.min(height.plus(WEIGHED_MAX.0)), bytes + WEIGHED_MAX.1);
        while height < last && bytes < most.min(enough) {
            height = height.next();
            bytes += self.ledger.block_bytes(height)?;
        }
        self.weighed = (height, bytes);
        self.is_busy = height < newest && bytes < enough;
        Ok(bytes >= enough)
    }

    /// Takes the next step of a snapshot, and returns its outcome after the last one.
    fn save(&mut self, mut saving: Saving) -> Result<Option<SnapshotOutcome>, StorageError> {
        if let Some(failed) = self.lacks_space(0) {
            return Ok(Some(failed));
        }
        Ok(match saving.step(&*self.storage, SNAPSHOT_STEP_BYTES)? {
            SavingStep::More => {
                (self.saving, self.is_busy) = (Some(saving), true);
                None
            }
            SavingStep::Saved(own) => {
                reached!("a snapshot is saved");
                Some(SnapshotOutcome::Saved { height: own.height(), bytes: own.bytes })
            }
            SavingStep::Damaged => {
                reached!("a damaged state does not become a snapshot");
                Some(SnapshotOutcome::Damaged)
            }
        })
    }

    /// The failure of a snapshot that still has to write so many bytes, if the disk is too full for them.
    fn lacks_space(&self, bytes: u64) -> Option<SnapshotOutcome> {
        let (free_bytes, needed_bytes) = (self.storage.free_bytes(), bytes + RESERVE_BYTES);
        (free_bytes < needed_bytes).then_some(SnapshotOutcome::NoSpace { free_bytes, needed_bytes })
    }
}

/// About how many bytes the present state takes on the disk.
pub(super) fn state_bytes(storage: &impl Storage) -> u64 {
    let tables = Table::REPLICATED.into_iter().chain([Table::Trie]);
    tables.map(|table| storage.approximate_bytes(table)).sum()
}
