//! The replica's side of a [query for a page](conclave_protocol::frames::page_wire): reads the keys as they were at a revision.
//!
//! The store holds only the current rows. A row that was last modified after the revision is left out, and the rows
//! that later changes replaced are put back from the [`changelog`]. Only the rows of that revision count towards the
//! size of a page, so that replicas at different heights end it at the same key.

#[cfg(test)]
mod tests;

use conclave_crypto::mistake;
use conclave_ledger::changelog::{self, BlockChanges, ReadError};
use conclave_ledger::storage::TableReader;
use conclave_protocol::frames::page_wire::{Page, PageEntry, PageQuery, PageResult, Tip};
use conclave_protocol::frames::read_batch::ReadResult;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::kv::limits::RANGE_BYTES_MAX;
use conclave_protocol::kv::{Row, after};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// A page covers at most this many keys, and ends once their keys and values have this many bytes.
const COVERED_MAX: Size = Size { rows: 65_536, bytes: 64 << 20 };

/// A page of this many bytes is sent whole even if its digest was asked for, so that no voter has to be waited for.
const SMALL_BYTES: usize = 512;

/// The bytes of an entry beside its key and value.
const ENTRY_OVERHEAD: usize = 72;

/// The [`ReadWork`] of passing a row or a change, however short.
const ROW_WORK: usize = 32;

/// The work that reads have caused, in the bytes that a replica could have sent in the same time.
#[derive(Clone, Copy, Debug)]
pub struct ReadWork {
    /// The work so far.
    pub bytes: usize,
    limit: usize,
}

/// Why a page was not read.
enum PageStop {
    Dropped,
    TooMuchWork,
    Storage(StorageError),
}

#[derive(Clone, Copy, Default)]
struct Size {
    rows: usize,
    bytes: usize,
}

/// A key as it was at the revision.
struct Visible {
    /// The bytes of its key and value.
    bytes: usize,
    /// Its entry, if the query selects it.
    entry: Option<PageEntry>,
}

/// A query, with the revision that it reads and the state to read it from.
#[derive(Clone, Copy)]
struct PageScan<'a> {
    state: &'a dyn TableReader,
    query: &'a PageQuery,
    revision: Revision,
    current: Revision,
    covered_max: Size,
}

/// Collects a page from the keys of a revision, in order.
struct Builder<'a> {
    query: &'a PageQuery,
    covered_max: Size,
    page: Page,
    covered: Size,
    entry_bytes: usize,
}

/// Runs a query on a state that has this tip. Returns `None` if that takes more work than is left.
///
/// # Errors
/// When the storage fails.
pub fn serve(
    (state, tip): (&dyn TableReader, Tip),
    query: &PageQuery,
    digest: bool,
    work: &mut ReadWork,
) -> Result<Option<PageResult>, StorageError> {
    let revision = query.revision.unwrap_or(tip.revision);
    if revision > tip.revision || tip.revision == Revision(0) {
        return Ok(Some(PageResult::Behind));
    }
    if revision < tip.compacted {
        return Ok(Some(PageResult::Dropped));
    }
    let (current, covered_max) = (tip.revision, COVERED_MAX);
    let reading = PageScan { state, query, revision: shown(revision, tip), current, covered_max };
    let (since, page) = match read(reading, work) {
        Ok(found) => found,
        Err(PageStop::Dropped) => return Ok(Some(PageResult::Dropped)),
        Err(PageStop::TooMuchWork) => return Ok(None),
        Err(PageStop::Storage(error)) => return Err(error),
    };
    let page = wire::encode(&page);
    work.bytes += page.len();
    let is_whole = !digest || page.len() <= SMALL_BYTES;
    let whole = ReadResult::Whole(page);
    let content = if is_whole { whole } else { ReadResult::Digest(whole.digest()) };
    Ok(Some(PageResult::Page { since: since.min(revision), revision, content }))
}

/// The revision that a page shows: the requested one, however far the store has come since.
fn shown(requested: Revision, tip: Tip) -> Revision {
    if mistake!("page-shows-later-changes") {
        return tip.revision;
    }
    requested
}

/// The revision since which the page is known to be unchanged, and the page.
fn read(reading: PageScan<'_>, work: &mut ReadWork) -> Result<(Revision, Page), PageStop> {
    let PageScan { state, query, revision, covered_max, .. } = reading;
    work.add_row(0)?;
    let (page, covered) = Default::default();
    let mut builder = Builder { query, covered_max, page, covered, entry_bytes: 0 };
    if query.keys.is_empty() {
        return Ok((Revision(0), builder.page));
    }
    let Some(key) = query.keys.single() else {
        scan(reading, &mut builder, work)?;
        return Ok((revision, builder.page));
    };
    let mut present = None;
    state.inspect(Table::Store, key, &mut |row| {
        present =
            Some(Row::parse(row).map(|row| (row.mod_revision, Visible::of(query, key, &row))));
    })?;
    let (since, visible) = match present.transpose()? {
        Some((modified, visible)) if modified <= revision => {
            (unchanged_since(modified), Some(visible))
        }
        Some(_) | None => (revision, replaced_rows(reading, work)?.remove(key)),
    };
    if let Some(visible) = visible {
        let _ = builder.add(key, visible);
    }
    Ok((since, builder.page))
}

/// The page of a single key holds since the key was last modified.
fn unchanged_since(modified: Revision) -> Revision {
    if mistake!("page-holds-for-ever") {
        return Revision(1);
    }
    modified
}

/// The first rows of the range at the revision that later changes have replaced: as many as a page can cover.
fn replaced_rows(
    PageScan { state, query, revision, current, covered_max }: PageScan<'_>,
    work: &mut ReadWork,
) -> Result<BTreeMap<Vec<u8>, Visible>, PageStop> {
    let (mut rows, mut size) = (BTreeMap::<Vec<u8>, Visible>::new(), Size::default());
    let mut seen = revision;
    while seen < current {
        let block = changelog::next(state, seen)?.ok_or(PageStop::Dropped)?;
        for change in block.changes() {
            let key = &change.key;
            let is_beyond = || {
                size.reaches(covered_max)
                    && rows.last_key_value().is_some_and(|(last, _)| last < key)
            };
            if change.position.revision <= revision
                || !change.has_previous()
                || !query.keys.contains(key)
                || rows.contains_key(key)
                || is_beyond()
            {
                continue;
            }
            let previous = match block.previous_row(state, change) {
                Ok(previous) => previous,
                // The block was read in vain, and must not be read for free again and again.
                Err(error) => return work.add_block(&block).and(Err(error.into())),
            };
            // A row from after the revision belongs to a key that was created since.
            let Some(row) = previous.filter(|row| row.mod_revision <= revision) else { continue };
            let visible = Visible::of(query, key, &row);
            size = size.with(&visible);
            rows.insert(key.clone(), visible);
            while let Some(last) = rows.last_entry()
                && size.without(last.get()).reaches(covered_max)
            {
                size = size.without(&last.remove());
            }
        }
        work.add_block(&block)?;
        seen = block.last().max(seen.next());
    }
    Ok(rows)
}

/// Gives the builder the current rows that are as old as the revision, merged with those that were replaced since.
fn scan(
    reading: PageScan<'_>,
    builder: &mut Builder<'_>,
    work: &mut ReadWork,
) -> Result<(), PageStop> {
    let PageScan { state, query, revision, .. } = reading;
    let mut replaced = replaced_rows(reading, work)?.into_iter().peekable();
    let mut step = |key: &[u8], row: &[u8]| -> Result<ControlFlow<()>, PageStop> {
        work.add_row(row.len())?;
        while let Some((earlier, visible)) = replaced.next_if(|(it, _)| it.as_slice() <= key) {
            if builder.add(&earlier, visible).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        let row = Row::parse(row)?;
        if row.mod_revision > revision {
            return Ok(ControlFlow::Continue(()));
        }
        let visible = builder.visible(key, &row);
        Ok(builder.add(key, visible))
    };
    let mut last_step = Ok(ControlFlow::Continue(()));
    state.visit(Table::Store, &query.keys.from, query.keys.to.as_deref(), &mut |key, row| {
        last_step = step(key, row);
        last_step.as_ref().map_or(ControlFlow::Break(()), |flow| *flow)
    })?;
    if last_step?.is_continue() {
        let _ = replaced.try_for_each(|(key, visible)| builder.add(&key, visible));
    }
    Ok(())
}

impl Builder<'_> {
    /// Copies nothing of a row that is only counted.
    fn visible(&self, key: &[u8], row: &Row<'_>) -> Visible {
        if self.takes_entries() {
            Visible::of(self.query, key, row)
        } else {
            Visible { bytes: key.len() + row.value.len(), entry: None }
        }
    }

    fn takes_entries(&self) -> bool {
        (self.page.entries.len() as u64) < self.query.entries_max
    }

    /// Adds the next key, and says whether the page ends with it.
    fn add(&mut self, key: &[u8], visible: Visible) -> ControlFlow<()> {
        self.covered = self.covered.with(&visible);
        self.page.count += 1;
        if let Some(found) = visible.entry.filter(|_| self.takes_entries()) {
            self.entry_bytes += ENTRY_OVERHEAD + key.len() + found.entry.value.len();
            self.page.entries.push(found);
        }
        let wants_more = self.query.counts || self.takes_entries();
        let is_full = self.covered.reaches(self.covered_max) || self.entry_bytes >= RANGE_BYTES_MAX;
        if wants_more && !is_full {
            return ControlFlow::Continue(());
        }
        self.page.next = Some(after(key)).filter(|next| self.query.keys.contains(next));
        ControlFlow::Break(())
    }
}

impl Visible {
    fn of(query: &PageQuery, key: &[u8], row: &Row<'_>) -> Self {
        let is_selected = query.entries_max > 0
            && query.created.contains(row.create_revision)
            && query.modified.contains(row.mod_revision);
        let entry = is_selected.then(|| PageEntry {
            entry: if query.values { row.entry(key) } else { row.key_entry(key) },
            create_height: row.create_height,
            mod_height: row.mod_height,
        });
        Self { bytes: key.len() + row.value.len(), entry }
    }
}

impl Size {
    fn with(self, key: &Visible) -> Self {
        Self { rows: self.rows + 1, bytes: self.bytes + key.bytes }
    }

    fn without(self, key: &Visible) -> Self {
        Self { rows: self.rows - 1, bytes: self.bytes - key.bytes }
    }

    fn reaches(self, max: Self) -> bool {
        self.rows >= max.rows || self.bytes >= max.bytes
    }
}

impl ReadWork {
    /// No work yet; a read stops once there is more than `limit`.
    #[must_use]
    pub fn up_to(limit: usize) -> Self {
        Self { bytes: 0, limit }
    }

    /// Passing a row is cheaper than sending it.
    fn add_row(&mut self, bytes: usize) -> Result<(), PageStop> {
        self.add(ROW_WORK + bytes / 8)
    }

    fn add_block(&mut self, block: &BlockChanges) -> Result<(), PageStop> {
        self.add(ROW_WORK * block.changes().len() + block.bytes() / 8)
    }

    fn add(&mut self, bytes: usize) -> Result<(), PageStop> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > self.limit { Err(PageStop::TooMuchWork) } else { Ok(()) }
    }
}

impl From<StorageError> for PageStop {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl From<ReadError> for PageStop {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Dropped => Self::Dropped,
            ReadError::Storage(error) => Self::Storage(error),
        }
    }
}
