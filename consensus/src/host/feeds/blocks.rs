//! Finds the changes of a revision for a feed: in memory if they are recent, and else in the changelog.

use crate::host::{Debts, Offence};
use conclave_crypto::mistake;
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::changelog::{self, BlockChanges, ReadError};
use conclave_ledger::revisions::Revisions;
use conclave_ledger::storage::Storage;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ClientId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The most bytes of recent blocks, unless the newest alone has more.
const RECENT_BYTES_MAX: usize = 16 << 20;

/// A large block of the changelog takes many turns of a feed, so it stays in memory until its feeds have passed it. Such blocks take at
/// most this many bytes, unless there are only so few of them.
const STORED_BYTES_MAX: usize = 64 << 20;
const STORED_MIN: usize = 4;

/// A block gives way to another one only if no feed has read from it for this long. Milliseconds.
const STALLED_MS: u64 = 5_000;

/// The charge for finding a block in the changelog, in bytes that take as long to read.
const SEEK_BYTES: usize = 1 << 10;

/// The changes of the latest blocks, which the ledger's owner shares with the [`FeedHost`](super::FeedHost). It holds
/// none while there is no feed.
#[derive(Default)]
pub struct RecentChanges(Mutex<Option<Recent>>);

#[derive(Default)]
struct Recent {
    /// In order, each with its bytes.
    blocks: VecDeque<(Arc<BlockChanges>, usize)>,
    bytes: usize,
}

/// A block of the changelog within which a feed has paused.
struct PausedBlock {
    block: BlockChanges,
    bytes: usize,
    read_ms: u64,
}

/// The sources of changes.
pub(super) struct Blocks<S> {
    pub(super) ledger: LedgerHandle<S>,
    recent: Arc<RecentChanges>,
    /// The ledger's revision when it was last read.
    read: Revision,
    /// By their last revision.
    stored: BTreeMap<Revision, PausedBlock>,
    /// Paces each client's reads of the changelog. Its other frames are not held up for them.
    debts: Debts,
}

impl RecentChanges {
    /// Takes the changes of a block that is written. Returns whether feeds wait for them.
    pub fn push(&self, block: &Arc<BlockChanges>) -> bool {
        let mut recent = self.0.lock();
        let Some(Recent { blocks, bytes }) = recent.as_mut() else { return false };
        let added = block.bytes();
        *bytes += added;
        while *bytes > RECENT_BYTES_MAX
            && let Some((_, dropped)) = blocks.pop_front()
        {
            *bytes -= dropped;
        }
        blocks.push_back((Arc::clone(block), added));
        true
    }

    /// Forgets all blocks, because a state was installed: they may be those of a ledger that had diverged.
    pub fn clear(&self) {
        if let Some(recent) = self.0.lock().as_mut() {
            *recent = Recent::default();
        }
    }

    fn last(&self) -> Option<Revision> {
        Some(self.0.lock().as_ref()?.blocks.back()?.0.last())
    }

    fn find(&self, revision: Revision) -> Option<Arc<BlockChanges>> {
        let recent = self.0.lock();
        let blocks = &recent.as_ref()?.blocks;
        let (block, _) =
            blocks.get(blocks.partition_point(|(block, _)| block.last() < revision))?;
        (block.first() <= revision).then(|| Arc::clone(block))
    }
}

impl<S: Storage> Blocks<S> {
    pub(super) fn new(ledger: LedgerHandle<S>, recent: Arc<RecentChanges>) -> Self {
        Self { ledger, recent, read: Revision(0), stored: BTreeMap::new(), debts: Debts::default() }
    }

    /// Has the recent blocks kept, or frees all blocks.
    pub(super) fn follow(&mut self, has_feeds: bool) {
        let mut recent = self.recent.0.lock();
        if has_feeds {
            recent.get_or_insert_default();
        } else {
            *recent = None;
            self.stored.clear();
        }
    }

    /// Frees the blocks of the changelog in which none of these cursors lies.
    pub(super) fn release(&mut self, cursors: impl Iterator<Item = Revision>) {
        if !self.stored.is_empty() {
            let cursors = BTreeSet::from_iter(cursors);
            self.stored.retain(|last, it| cursors.range(it.block.first()..=*last).next().is_some());
        }
    }

    /// A revision that the ledger has reached; its newest one if `reads` is set.
    pub(super) fn current(&mut self, reads: bool) -> Result<Revision, StorageError> {
        if reads {
            self.read =
                Revisions::load(self.ledger.storage())?.map_or(Revision(0), |it| it.current);
        }
        Ok(self.read.max(self.recent.last().unwrap_or_default()))
    }

    /// Until when a client may not read a revision, if that is not in memory and it has read too much.
    pub(super) fn throttled(
        &self,
        revision: Revision,
        client: &ClientId,
        now_ms: u64,
    ) -> Option<u64> {
        let until = self.debts.throttled_until(client, Duration::from_millis(now_ms))?;
        let until_ms = u64::try_from(until.as_millis() + 1).unwrap_or(u64::MAX);
        self.recent.find(revision).is_none().then_some(until_ms)
    }

    /// Passes the first block with a change at or after a revision to `read`, which returns the revision that it needs next. Returns
    /// about the bytes that this looked at, or `None` if the ledger has the revision and no such block.
    pub(super) fn visit(
        &mut self,
        revision: Revision,
        (client, now_ms): (&ClientId, u64),
        read: impl FnOnce(&BlockChanges, &S) -> Result<Revision, ReadError>,
    ) -> Result<Option<usize>, ReadError> {
        let storage = self.ledger.storage();
        if let Some(block) = self.recent.find(revision) {
            return read(&block, storage).map(|_| Some(size_of_val(block.changes())));
        }
        let found = self.stored.range(revision..).next();
        let last = found.filter(|(_, it)| it.block.first() <= revision).map(|(last, _)| *last);
        let (block, paid) = match last.and_then(|last| self.stored.remove(&last)) {
            Some(kept) => (Some(kept.block), kept.bytes),
            None => (load(storage, revision)?, 0),
        };
        let Some(block) = block else { return Ok(None) };
        let next = read(&block, storage);
        let stored = PausedBlock { bytes: block.bytes(), block, read_ms: now_ms };
        let bytes = stored.bytes - paid + SEEK_BYTES;
        let charge = Offence::Read { operations: 0, result: bytes };
        self.debts.charge(client, charge, Duration::from_millis(now_ms));
        // Other feeds may still be within a block that was kept.
        if last.is_some() || next.as_ref().is_ok_and(|next| *next <= stored.block.last()) {
            self.keep(stored);
        }
        next.map(|_| Some(bytes))
    }

    /// Keeps a block if it fits. It displaces none that is being read, since feeds take turns and would all lose their blocks.
    fn keep(&mut self, new: PausedBlock) {
        let fits = |stored: &BTreeMap<Revision, PausedBlock>| {
            let bytes: usize = stored.values().map(|it| it.bytes).sum();
            stored.len() < STORED_MIN || bytes + new.bytes <= STORED_BYTES_MAX
        };
        if !fits(&self.stored) {
            self.stored.retain(|_, it| new.read_ms < it.read_ms + STALLED_MS);
        }
        if fits(&self.stored) {
            self.stored.insert(new.block.last(), new);
        }
    }
}

/// As [`Blocks::visit`] finds a block. A feed must end where the changelog has a gap, as after an installed state.
fn load(storage: &impl Storage, revision: Revision) -> Result<Option<BlockChanges>, ReadError> {
    // No change has revision 0 or 1.
    if revision <= Revision(1) {
        return Ok(None);
    }
    match changelog::next(storage, revision.previous()) {
        Err(ReadError::Dropped) if mistake!("feed-skips-missing-history") => Ok(None),
        // An installed state may be older than a ledger that had diverged.
        Ok(None) if Revisions::load(storage)?.is_none_or(|it| it.current < revision) => {
            Err(ReadError::Dropped)
        }
        found => found,
    }
}
