//! Reads the rows of a range of keys after any archived block, and its changes in a period.

use crate::error::{ArchiveError, Cause};
use crate::origins::SpooledRows;
use crate::reader::{Archive, ListedObject};
use crate::states::ReplayBlock;
use conclave_crypto::Digest;
use conclave_ledger::past::{Changed, Latest};
use conclave_ledger::snapshot_file::{self, SnapshotPart};
use conclave_protocol::kv::Row;
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::past::{Change, ChangePlace, Page, Selection};
use conclave_protocol::table::Table;
use conclave_protocol::types::{Sequence, Timestamp};
use std::io::BufReader;

/// The most memory for the keys that have changed since the snapshot.
const LATEST_BYTES_MAX: usize = 4 << 30;

/// A page is passed on once it has this size.
const PAGE_BYTES: usize = 1 << 20;

/// Gathers changes into pages.
struct Pager<'a> {
    page: Page,
    bytes: usize,
    sink: &'a mut dyn FnMut(Page) -> bool,
    is_wanted: bool,
}

impl Archive {
    /// The proven header of a block.
    ///
    /// # Errors
    /// As [`Self::segment_with`].
    pub fn header(&mut self, height: Sequence) -> Result<BlockHeader, ArchiveError> {
        let segment = self.segment_with(height)?;
        Ok(segment.block(height).expect("the segment has it").header.clone())
    }

    /// The last block that is earlier than this time, if the ledger has one, and the next block.
    ///
    /// # Errors
    /// If the archive does not have both.
    pub fn around(
        &mut self,
        time: Timestamp,
    ) -> Result<(Option<BlockHeader>, BlockHeader), ArchiveError> {
        let last = self.claimed_height()?.unwrap_or(self.first_block());
        let (mut low, mut high) = (self.first_block(), last);
        let (mut before, mut after) = (None::<BlockHeader>, None::<BlockHeader>);
        while low <= high {
            let segment = self.segment_with(Sequence(low.0.midpoint(high.0)))?;
            let blocks = segment.blocks();
            let (earlier, later) =
                blocks.split_at(blocks.partition_point(|it| it.header.timestamp < time));
            if let Some(block) = earlier.last() {
                (low, before) = (block.header.height.next(), Some(block.header.clone()));
            }
            if let Some(block) = later.first() {
                (high, after) = (block.header.height.minus(1), Some(block.header.clone()));
            }
        }
        let beyond = |side: &str, block: &BlockHeader, advice: &str| {
            let (its, wanted) =
                (conclave_config::date(block.timestamp), conclave_config::date(time));
            Cause::Gap.because(format!(
                "the archive {side} with block {} of {its}, so it does not cover {wanted}; {advice}",
                block.height
            ))
        };
        match (before, after) {
            (Some(before), None) => Err(beyond(
                "ends",
                &before,
                "`now` stands for its end, and the replicas have any later blocks",
            )),
            (None, Some(after)) if after.height > Sequence(1) => {
                Err(beyond("begins", &after, "an earlier archive may have that"))
            }
            (before, Some(after)) if before.as_ref().is_none_or(|it| it.hash() == after.parent) => {
                Ok((before, after))
            }
            _ => Err(Cause::Fork.because("the archive's segments are of different histories")),
        }
    }

    /// Passes all pages of a selection to `sink`, until that returns false. Rows are proven only once this has succeeded, and
    /// those that are older than the archive's first block have no origin.
    ///
    /// # Errors
    /// If the archive lacks a block or a state that the selection needs, or one of them is not proven.
    pub fn past(
        &mut self,
        genesis: &Genesis,
        selection: &Selection,
        sink: &mut dyn FnMut(Page) -> bool,
    ) -> Result<(), ArchiveError> {
        let mut pager = Pager { page: Page::default(), bytes: 0, sink, is_wanted: true };
        let (keys, last) = (selection.keys(), selection.height());
        match selection.first_place() {
            None => self.rows(genesis, keys, last, &mut pager)?,
            Some(from) => {
                let first = from.position.height.max(Sequence(1));
                self.scan(genesis, keys, (first, last), &mut |changed| {
                    let start = ChangePlace { position: changed.position, step: 0 };
                    if !changed.unlisted.is_empty() && start >= from {
                        pager.page.full_votes.push(changed.position);
                    }
                    changed
                        .changes
                        .into_iter()
                        .filter(|it| it.place >= from)
                        .for_each(|it| pager.push(it));
                    pager.check()
                })?;
            }
        }
        pager.flush();
        Ok(())
    }

    fn rows(
        &mut self,
        genesis: &Genesis,
        keys: &KeyRange,
        at: Sequence,
        pager: &mut Pager<'_>,
    ) -> Result<(), ArchiveError> {
        let snapshot = self.snapshot_below(at)?;
        let (base, mut latest) = (snapshot.map_or(Sequence(0), |it| it.height), Latest::default());
        let parent = self.scan(genesis, keys, (base.next(), at), &mut |changed| {
            latest.push(changed);
            (latest.bytes() <= LATEST_BYTES_MAX).then_some(()).ok_or_else(|| {
                Cause::Settings.because(format!(
                    "the keys that have changed since block {base} take more than 4 GiB of memory; read narrower prefixes"
                ))
            })
        })?;
        let Some(listed) = snapshot else {
            latest.finish(&mut |change| pager.push(change));
            return Ok(());
        };
        let parent = parent.map_or_else(|| self.header(at).map(|it| it.hash()), Ok)?;
        let mut rows = SpooledRows::new(self.first_block())?;
        self.merge(genesis, (listed, parent), keys, &mut latest, &mut rows)?;
        latest.finish(&mut |change| rows.push(&change));
        rows.finish(self, genesis, &mut |change| {
            pager.push(change);
            pager.check()
        })
    }

    /// Reads the snapshot of the block with this hash.
    fn merge(
        &self,
        genesis: &Genesis,
        (listed, hash): (ListedObject, Digest),
        keys: &KeyRange,
        latest: &mut Latest,
        rows: &mut SpooledRows,
    ) -> Result<(), ArchiveError> {
        let (name, bytes) = self.snapshot(listed);
        let (input, secret) =
            (BufReader::with_capacity(1 << 20, bytes), Digest::from_bytes(rand::random()));
        let read = snapshot_file::read(
            input,
            genesis,
            Some(self.members().clone()),
            &secret,
            &mut |part| {
                if let SnapshotPart::Row(Table::Store, key, row) = part
                    && keys.contains(key)
                {
                    latest.merge(key, &Row::parse(row)?, &mut |change| rows.push(&change));
                }
                Ok(())
            },
        );
        if read.map_err(|error| ArchiveError::of_snapshot(&name, error))?.target.header.hash()
            != hash
        {
            return Err(Cause::Fork.because(format!(
                "{name} is not the state of the archive's block {}",
                listed.height
            )));
        }
        Ok(())
    }

    /// Passes on what each request of these blocks did to the keys. Returns the parent of the first block, if there is any block.
    fn scan(
        &mut self,
        genesis: &Genesis,
        keys: &KeyRange,
        (first, last): (Sequence, Sequence),
        sink: &mut dyn FnMut(Changed) -> Result<(), ArchiveError>,
    ) -> Result<Option<Digest>, ArchiveError> {
        let mut parent = None;
        self.steps((first.minus(1), last), |ReplayBlock { block, segment, .. }| {
            parent.get_or_insert(block.header.parent);
            segment.changes(block, keys, genesis).try_for_each(&mut *sink)
        })??;
        Ok(parent)
    }
}

impl Pager<'_> {
    fn push(&mut self, change: Change) {
        self.bytes += change.bytes();
        self.page.changes.push(change);
        if self.bytes >= PAGE_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let page = std::mem::take(&mut self.page);
        (self.is_wanted, self.bytes) = (self.is_wanted && (self.sink)(page), 0);
    }

    fn check(&self) -> Result<(), ArchiveError> {
        self.is_wanted.then_some(()).ok_or_else(|| Cause::Stopped.because("the reader has gone"))
    }
}
