//! Replies to clients' queries about the past from a ledger, on any thread.

mod signing;
#[cfg(test)]
mod tests;

use conclave_crypto::mistake;
use conclave_ledger::blocks::{LedgerHandle, META_DIVERGED, StoredBlock, lowest};
use conclave_ledger::past::{Index, changes_in};
use conclave_ledger::registry::stored_organization;
use conclave_ledger::rows::read;
use conclave_ledger::storage::Storage;
use conclave_protocol::frames::browse_wire::{PAGE_BYTES_MAX, Unavailable};
use conclave_protocol::frames::past_wire::{CHANGES_MAX, NoSignature, Query, Reply};
use conclave_protocol::governance::EventPrefixes;
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::past::{Change, ChangePlace, Cursor, Page, Selection};
use conclave_protocol::registry_keys::EVENT_PREFIXES;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{Sequence, Timestamp};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// A page ends after this much work, so that other clients get their turn. Bytes.
const WORK_BYTES_MAX: usize = if cfg!(test) { 20 << 10 } else { 16 << 20 };

/// A scan ends with the key at which it has done this much work.
const SCAN_BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };

/// A read at a random place counts as this many bytes of work.
const STEP_BYTES: usize = 4 << 10;

/// Serves the queries of all clients, one at a time. It keeps nothing in memory between them.
pub struct PastServer<S, I = S> {
    ledger: LedgerHandle<S>,
    index: Index<S, I>,
    work_bytes: usize,
}

/// The reason why a query has no result.
enum PastQueryStop {
    Unavailable(Unavailable),
    Indexing(Sequence),
    Unsigned(NoSignature),
    Storage(StorageError),
}

impl From<StorageError> for PastQueryStop {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// A page in the making.
struct PageDraft {
    page: Page,
    bytes: usize,
    limit: usize,
}

impl<S: Storage, I: Storage> PastServer<S, I> {
    /// Serves this ledger, with the index in `storage`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn open(ledger: LedgerHandle<S>, storage: Arc<I>) -> Result<Self, StorageError> {
        let index = Index::open(ledger.clone(), storage)?;
        Ok(Self { ledger, index, work_bytes: 0 })
    }

    /// The index, which the caller drives between queries.
    pub fn index(&mut self) -> &mut Index<S, I> {
        &mut self.index
    }

    /// The reply, and the work for it in bytes, which the caller charges to the client. If the disk has capacity, the caller then
    /// calls [`Index::write`], which keeps what the query has read ahead. Only a replica that `votes`, and is not rejoining, signs.
    ///
    /// # Errors
    /// When a read fails.
    pub fn serve(&mut self, query: &Query, votes: bool) -> Result<(Reply, usize), StorageError> {
        self.work_bytes = STEP_BYTES;
        let mut reply = match self.reply(query, votes) {
            Ok(reply) => reply,
            Err(PastQueryStop::Unavailable(why)) => Reply::Unavailable(why),
            Err(PastQueryStop::Indexing(through)) => Reply::Indexing { through, is_paused: false },
            Err(PastQueryStop::Unsigned(why)) => Reply::Unsigned(why),
            Err(PastQueryStop::Storage(error)) => return Err(error),
        };
        // This check comes last, so that it also covers a ledger that diverged while it was read.
        let has_diverged = self.ledger.storage().get(Table::Meta, META_DIVERGED)?.is_some();
        if has_diverged || self.ledger.is_disputed() {
            reply = Reply::Unavailable(Unavailable::Recovering);
        }
        Ok((reply, self.work_bytes))
    }

    fn reply(&mut self, query: &Query, votes: bool) -> Result<Reply, PastQueryStop> {
        match query {
            Query::Page { selection, limit } => self.page(selection, *limit).map(Reply::Page),
            Query::Before { time, later } => self.before(*time, *later).map(Reply::Before),
            Query::Signed(query) => self.signed_page(query, votes),
        }
    }

    fn page(&mut self, selection: &Selection, limit: u32) -> Result<Page, PastQueryStop> {
        let limit = limit.clamp(1, CHANGES_MAX) as usize;
        let mut draft = PageDraft { page: Page::default(), bytes: 0, limit };
        draft.page.next = match selection {
            Selection::Rows { keys, at } => self.rows(keys, *at, &mut draft)?,
            Selection::Period { keys, from, through } => {
                self.period(keys, *from, *through, &mut draft)?
            }
        };
        self.work_bytes += draft.bytes;
        self.attribute(&mut draft.page.changes)?;
        Ok(draft.page)
    }

    /// Checks that the ledger has these blocks. Those below a gap do not count, since no checkpoint links to them.
    fn require(&self, first: Sequence, last: Sequence) -> Result<(), PastQueryStop> {
        let (tip, lowest) = (self.ledger.height()?, lowest(self.ledger.storage())?);
        if last > tip {
            Err(PastQueryStop::Unavailable(Unavailable::Behind(tip)))
        } else if first < lowest && !mistake!("past-skips-missing-blocks") {
            Err(self.lacks(lowest.minus(1)))
        } else {
            Ok(())
        }
    }

    fn lacks(&self, height: Sequence) -> PastQueryStop {
        match self.ledger.floor() {
            Ok(floor) if height < floor => PastQueryStop::Unavailable(Unavailable::Pruned(floor)),
            Ok(_) => PastQueryStop::Unavailable(Unavailable::Missing(height)),
            Err(error) => error.into(),
        }
    }

    /// Times never fall, so a binary search finds the block.
    fn before(&mut self, time: Timestamp, later: Sequence) -> Result<Sequence, PastQueryStop> {
        self.require(later.max(Sequence(1)), later)?;
        let unknown = lowest(self.ledger.storage())?.minus(1);
        let (mut before, mut after) = (unknown, later);
        while before.next() < after {
            let middle = Sequence(before.0.midpoint(after.0));
            self.work_bytes += STEP_BYTES;
            let header = self.ledger.header(middle)?.ok_or_else(|| self.lacks(middle))?;
            if header.timestamp < time { before = middle } else { after = middle }
        }
        if before == unknown && unknown > Sequence(0) {
            Err(self.lacks(unknown))
        } else {
            Ok(before)
        }
    }

    fn period(
        &mut self,
        keys: &KeyRange,
        from: ChangePlace,
        through: Sequence,
        draft: &mut PageDraft,
    ) -> Result<Option<Cursor>, PastQueryStop> {
        let mut first = from.position.height.max(Sequence(1));
        self.require(first, through)?;
        if mistake!("past-skips-missing-blocks") {
            first = first.max(lowest(self.ledger.storage())?);
        }
        for height in (first.0..=through.0).map(Sequence) {
            if self.work_bytes >= WORK_BYTES_MAX {
                return Ok(Some(Cursor::Place(ChangePlace::start_of(height))));
            }
            let block = self.read(height)?;
            let is_wanted = |index| height > from.position.height || index >= from.position.index;
            for changed in changes_in(&block, keys, is_wanted) {
                let start = ChangePlace { position: changed.position, step: 0 };
                if draft.is_full() {
                    return Ok(Some(Cursor::Place(start)));
                }
                if !changed.unlisted.is_empty() && start >= from {
                    draft.page.full_votes.push(changed.position);
                }
                for change in changed.changes.into_iter().filter(|it| it.place >= from) {
                    if draft.is_full() {
                        return Ok(Some(Cursor::Place(change.place)));
                    }
                    draft.push(change);
                }
            }
        }
        Ok(None)
    }

    fn rows(
        &mut self,
        keys: &KeyRange,
        at: Sequence,
        draft: &mut PageDraft,
    ) -> Result<Option<Cursor>, PastQueryStop> {
        self.require(Sequence(1), at)?;
        let through = if self.index.is_same_chain()? { self.index.through() } else { Sequence(0) };
        if through < at {
            return Err(PastQueryStop::Indexing(through));
        }
        if at == Sequence(0) {
            return Ok(None);
        }
        let mut ahead = BTreeMap::new();
        let next = self.fill(keys, at, &mut ahead, draft)?;
        let is_needed = |put: &Change| next.as_ref().is_some_and(|next| put.key >= *next);
        self.index.keep_read_ahead(ahead.into_values().filter(is_needed));
        Ok(next.map(|key| Cursor::Key(key.into())))
    }

    /// Puts the first rows on a page, and returns the key at which the rest begins. `ahead` gets the other puts of the blocks that
    /// were read. They count as work, which bounds their memory.
    fn fill(
        &mut self,
        keys: &KeyRange,
        at: Sequence,
        ahead: &mut BTreeMap<ChangePlace, Change>,
        draft: &mut PageDraft,
    ) -> Result<Option<Vec<u8>>, PastQueryStop> {
        let scanned = self.index.scan(keys, at, draft.limit, SCAN_BYTES_MAX)?;
        self.work_bytes += scanned.work_bytes;
        for (key, place) in scanned.keys {
            if draft.is_full() {
                return Ok(Some(key));
            }
            let mut found = match ahead.remove(&place) {
                Some(put) => Some(put),
                None => self.index.read_ahead(place)?,
            };
            if found.is_none() {
                if self.work_bytes >= WORK_BYTES_MAX && draft.bytes > 0 {
                    return Ok(Some(key));
                }
                let block = self.read(place.position.height)?;
                let changes = changes_in(&block, keys, |_| true).flat_map(|it| it.changes);
                for put in changes.filter(|it| it.put.is_some() && it.key >= key) {
                    self.work_bytes += put.bytes();
                    ahead.insert(put.place, put);
                }
                found = ahead.remove(&place);
            }
            // The block was replaced just now.
            let found = found.filter(|put| put.key == key);
            draft.push(found.ok_or(PastQueryStop::Unavailable(Unavailable::Recovering))?);
        }
        Ok(scanned.next)
    }

    fn read(&mut self, height: Sequence) -> Result<StoredBlock, PastQueryStop> {
        let block = self.ledger.block(height)?.ok_or_else(|| self.lacks(height))?;
        let results: usize = block.results.iter().map(|result| result.outcome.len()).sum();
        self.work_bytes += STEP_BYTES + block.batch.bytes().len() + results;
        Ok(block)
    }

    fn attribute(&mut self, changes: &mut [Change]) -> Result<(), StorageError> {
        let storage = self.ledger.storage();
        let events: Option<EventPrefixes> = read(storage, Table::Registry, EVENT_PREFIXES)?;
        let (events, mut known) = (events.unwrap_or_default(), BTreeMap::new());
        for change in changes {
            change.attribute(&events, |client| match known.entry(*client) {
                Entry::Occupied(found) => Ok(Option::clone(found.get())),
                Entry::Vacant(room) => Ok::<_, StorageError>(
                    room.insert(stored_organization(storage, client)?).clone(),
                ),
            })?;
        }
        self.work_bytes += known.len() * STEP_BYTES;
        Ok(())
    }
}

impl PageDraft {
    fn is_full(&self) -> bool {
        self.page.changes.len() >= self.limit || self.bytes >= PAGE_BYTES_MAX
    }

    fn push(&mut self, change: Change) {
        self.bytes += change.bytes();
        self.page.changes.push(change);
    }
}
