//! Makes a new ledger from the batches of an old one, whose blocks a wrong program has executed.
//!
//! The batches are decided, so only results, headers and state can change, and only above the last stable checkpoint.
//! The new ledger reaches the old one's tip: peers hold this replica's CHECKPOINTs, and would take a lower ledger for an
//! old copy. Whatever does not follow from execution is copied: the blocks below the start, certificates, evidence, the
//! operator's consent, the pruning snapshot, the timers of leases, and the dispute, which only a quorum can end.

use super::replay::COPIED_BYTES;
use super::{Executed, Replay};
use crate::blocks::{
    self, META_CHECKPOINT, META_EPOCH, META_FIRST, META_PENDING, META_TIP, META_TRIE_AHEAD,
    StoredBlock, TipRecord, height_key,
};
use crate::history::deleted_at;
use crate::own_snapshot::{COPIES, OwnSnapshot};
use crate::rows::read;
use crate::state_machine::StateMachine;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::mistake;
use conclave_protocol::applications::Version;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use std::ops::ControlFlow;

/// The rows of [`Table::Meta`] that execution writes, beside its pending checkpoints.
const EXECUTED: [&[u8]; 4] = [META_TIP, META_CHECKPOINT, META_EPOCH, META_TRIE_AHEAD];

/// The result of [`Replay::rebuild`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebuilt {
    /// The height of the state from which the blocks were executed; 0 for the genesis.
    pub start: Sequence,
    /// The height of both ledgers.
    pub height: Sequence,
    /// The lowest block that has another header than before.
    pub first_changed: Option<Sequence>,
    /// The new ledger's last checkpoint.
    pub checkpoint: Option<Checkpoint>,
    /// A version that was executed with another build than the owners voted on, as after an emergency fix.
    pub other_build: Option<Version>,
}

/// Why a ledger is not rebuilt.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// The ledger waits for a state that a quorum has signed.
    #[error(
        "the ledger is about to be replaced by the certified state; start the replica with the right build"
    )]
    AwaitsState,
    /// The ledger's blocks do not lead from the start to its tip.
    #[error("the ledger needs a snapshot of a block from {lowest} to {height} to begin with")]
    NoStart {
        /// The lowest height that would do.
        lowest: Sequence,
        /// The ledger's height.
        height: Sequence,
    },
    /// The start is certified, and the ledger has another block there.
    #[error(
        "the ledger differs from the snapshot at block {0}, which a quorum has signed; start the replica with the right build, and it fetches the certified state"
    )]
    OtherStart(Sequence),
    /// This program computes something else than a quorum did.
    #[error(
        "this program contradicts the stable checkpoint at block {stable}, from block {from} on; use a build that executes the blocks up to it as before"
    )]
    Contradicts {
        /// The height of the checkpoint.
        stable: Sequence,
        /// The block at which the difference showed.
        from: Sequence,
    },
    /// This program lacks an application.
    #[error("{}", .0.is_needed_by(*.1))]
    Lacks(Version, Sequence),
    /// A block is not the one that its header names, or the pruning snapshot not the one that its certificate names.
    #[error("the ledger is damaged at block {0}; `conclave-node ledger verify` says how")]
    Damaged(Sequence),
    /// A disk failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl<S: Storage, M: StateMachine> Replay<S, M> {
    /// Turns a replay that [keeps blocks](Self::keeping_blocks) into a ledger that can replace `old`. A replay that has
    /// not begun at a state begins at the genesis, or at the old ledger's own snapshot if older blocks are missing.
    /// `compare` sees each block as it was and as it is. Nothing is synced, and `old` is only read.
    ///
    /// # Errors
    /// A [`RebuildError`]; the new storage is of no use then.
    pub fn rebuild<L: Storage>(
        mut self,
        old: &L,
        compare: &mut dyn FnMut(&StoredBlock, &Executed),
    ) -> Result<Rebuilt, RebuildError> {
        if blocks::awaits_certified_state(old)? {
            return Err(RebuildError::AwaitsState);
        }
        let tip: Option<TipRecord> = read(old, Table::Meta, META_TIP)?;
        let tip = tip.map_or(Sequence(0), |tip| tip.height);
        let start = self.reach_blocks_of(old, tip)?;
        let stable = blocks::stable_certificate(old, tip)?;
        let certified = stable.as_ref().map_or(Sequence(0), |it| it.checkpoint.height);
        let height = Self::last_rebuilt(tip, certified);
        let mut first_changed = None;
        while self.height() < height {
            let block = blocks::stored_block(old, self.height().next())?;
            let certificate = blocks::certificate(old, &block.header, stable.as_ref())?;
            let executed = self.execute_again(&block, certificate.as_ref(), certified)?;
            if executed.header != block.header {
                first_changed.get_or_insert(block.header.height);
            }
            compare(&block, &executed);
        }
        self.copy_the_rest(old, start)?;
        let (checkpoint, other_build) =
            (self.executor.reader.checkpoint()?, self.executor.other_build().cloned());
        Ok(Rebuilt { start, height, first_changed, checkpoint, other_build })
    }

    /// A rebuild executes all blocks, also those above the stable checkpoint.
    fn last_rebuilt(tip: Sequence, stable: Sequence) -> Sequence {
        if mistake!("rebuild-stops-at-stable") {
            return stable;
        }
        tip
    }

    /// Moves the replay to a state from which the old ledger has all blocks, and returns the height of that state.
    fn reach_blocks_of<L: Storage>(
        &mut self,
        old: &L,
        tip: Sequence,
    ) -> Result<Sequence, RebuildError> {
        // Of the block of a transferred state the ledger may have only the header.
        let first = blocks::lowest(old)?;
        let is_whole = first > tip || old.get(Table::Bodies, &height_key(first))?.is_some();
        let lowest = if is_whole { first.minus(1) } else { first };
        if self.height() == Sequence(0)
            && lowest > Sequence(0)
            && let Some((target, state)) = OwnSnapshot::open(old)?
            && !self.begin_at(&target, &*state.tables)?
        {
            return Err(RebuildError::Damaged(target.height()));
        }
        let start = self.height();
        if !(lowest..=tip).contains(&start) {
            return Err(RebuildError::NoStart { lowest, height: tip });
        }
        let hash = match blocks::header(old, start.next())? {
            Some(next) => Some(next.parent),
            None => blocks::header(old, start)?.map(|header| header.hash()),
        };
        if hash.is_some_and(|hash| hash != self.executor.tip.header) {
            return Err(RebuildError::OtherStart(start));
        }
        Ok(start)
    }

    /// Executes the next block, whose header must stay the same unless it lies above the stable checkpoint.
    fn execute_again(
        &mut self,
        block: &StoredBlock,
        certificate: Option<&CheckpointCertificate>,
        stable: Sequence,
    ) -> Result<Executed, RebuildError> {
        let (height, epoch) = (self.height().next(), self.registry().membership().epoch);
        let header = &block.header;
        if (header.height, header.epoch, header.batch) != (height, epoch, block.batch.digest()) {
            return Err(RebuildError::Damaged(height));
        }
        let Some(executed) = self.executor.execute(block.committed())? else {
            let lacks = |version: &Version| RebuildError::Lacks(version.clone(), height);
            return Err(self.lacking().map_or(RebuildError::Damaged(height), lacks));
        };
        let done = executed.checkpoint.as_ref().map_or(Ok(None), |job| job.run(&*self.state))?;
        let contradicts = RebuildError::Contradicts { stable: stable.max(height), from: height };
        if height <= stable && executed.header != *header {
            return Err(contradicts);
        }
        if let Some(certificate) = certificate {
            let signed = (certificate.checkpoint.header, certificate.checkpoint.state_root);
            if done.is_none_or(|done| (done.header, done.state_root) != signed) {
                return Err(contradicts);
            }
            self.executor.store_stable(certificate, false)?;
        }
        Ok(executed)
    }

    /// Copies the rows that execution from `start` on does not write.
    fn copy_the_rest<L: Storage>(&self, old: &L, start: Sequence) -> Result<(), StorageError> {
        let (new, above) = (&*self.state, height_key(start.next()));
        // Beginning at a state has left these rows, which the old ledger may not have.
        let mut write = WriteBatch::default();
        write.delete(Table::Meta, META_FIRST);
        write.delete(Table::Blocks, height_key(start));
        write.delete_range(Table::Checkpoints, [], [u8::MAX]);
        new.write(write, Durability::Buffered)?;
        let is_kept = |key: &[u8]| {
            !EXECUTED.contains(&key)
                && !key.starts_with(META_PENDING)
                && deleted_at(key).is_none_or(|height| height <= start)
        };
        copy_rows(old, new, (Table::Meta, b"", None), &is_kept)?;
        for table in [Table::Blocks, Table::Bodies, Table::Commits] {
            copy_rows(old, new, (table, b"", Some(&above)), &|_| true)?;
        }
        for (table, from) in
            [(Table::Checkpoints, &[][..]), (Table::Evidence, &[]), (Table::Staging, COPIES)]
        {
            copy_rows(old, new, (table, from, None), &|_| true)?;
        }
        Ok(())
    }
}

/// Copies the rows of a range whose keys are to be kept, [`COPIED_BYTES`] at a time.
fn copy_rows(
    old: &impl Storage,
    new: &impl Storage,
    (table, from, to): (Table, &[u8], Option<&[u8]>),
    is_kept: &dyn Fn(&[u8]) -> bool,
) -> Result<(), StorageError> {
    let mut next = Some(from.to_vec());
    while let Some(from) = next.take() {
        let (mut rows, mut bytes) = (WriteBatch::default(), 0);
        old.visit(table, &from, to, &mut |key, value| {
            if bytes >= COPIED_BYTES {
                next = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            if is_kept(key) {
                bytes += key.len() + value.len();
                rows.put(table, key, value);
            }
            ControlFlow::Continue(())
        })?;
        new.write(rows, Durability::Buffered)?;
    }
    Ok(())
}
