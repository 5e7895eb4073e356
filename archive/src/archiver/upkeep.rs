//! Goes over old segments: writes again those that are missing, and reads back those that are about to be pruned.

use super::Writer;
use super::draft::SegmentDraft;
use crate::error::{ArchiveError, Cause};
use crate::layout::{self, folder_start};
use crate::reader::Archive;
use conclave_ledger::storage::Storage;
use conclave_protocol::types::Sequence;

/// The segments that one step looks for, and that one step reads back.
const SURVEYED_MAX: usize = 4;
const CLEARED_MAX: usize = 64;

impl<S: Storage> Writer<S> {
    /// Once after each start, looks for every segment.
    pub(super) fn survey(&mut self) -> Result<(), ArchiveError> {
        for _ in 0..SURVEYED_MAX {
            if self.surveyed >= self.next {
                // Later segments are this writer's own work.
                self.surveyed =
                    if self.parent.is_some() { Sequence(u64::MAX) } else { self.surveyed };
                break;
            }
            self.surveyed = self.survey_from(self.surveyed)?;
        }
        Ok(())
    }

    /// Returns the next height to look for. Old segments may be in a cold storage class, where they can only be listed.
    fn survey_from(&mut self, height: Sequence) -> Result<Sequence, ArchiveError> {
        let (floor, next_folder) =
            (self.replica.ledger.floor()?, layout::folder_end(height).next());
        // The replica could not write a pruned segment again, so it leaves the search for holes among those to `verify`.
        if height < floor
            && self.archive.segments_from(height)?.first().is_some_and(|it| it.height == height)
        {
            return Ok(floor.min(next_folder));
        }
        match self.find_or_write(height) {
            Err(error) if error.cause() == Cause::Cold => {
                let later = self.archive.segments_from(height.next())?;
                Ok(later.first().map_or(next_folder, |it| it.height.min(next_folder)))
            }
            found => Ok(found?.1.next()),
        }
    }

    /// If the replica wants to prune, reads back the segments below that floor and clears them. Only whole segments are cleared, so the
    /// replica can write any later one again.
    pub(super) fn clear_for_pruning(&mut self) -> Result<(), ArchiveError> {
        let Some(wanted) = self.replica.prune_gate.wanted() else { return Ok(()) };
        let (ledger, first_block) = (&self.replica.ledger, self.archive.first_block());
        let whole = ledger.missing()?.map_or(ledger.floor(), |it| Ok(it.next()))?;
        if whole < first_block {
            return Err(Cause::Gap.because(format!(
                "the archive begins with block {first_block}, so it would not keep the replica's blocks from {whole} on; begin another one"
            )));
        }
        let (floor, mut parent) = (ledger.floor()?.max(first_block), None);
        let mut cleared = floor;
        for _ in 0..CLEARED_MAX {
            if cleared >= self.next || wanted <= self.uncleared.max(cleared) {
                break;
            }
            let (first, last) = self.find_or_write(cleared)?;
            if last >= wanted {
                self.uncleared = last;
                break;
            }
            let segment = self.archive.segment(first)?;
            segment.check_parent(parent)?;
            self.compare(&segment, last)?;
            (cleared, parent) = (segment.last().height.next(), Some(segment.last().hash()));
        }
        if cleared > floor {
            self.read_ends_back()?;
            self.list_snapshots()?;
            if self.gives_state() {
                self.replica.prune_gate.grant(cleared);
            }
        }
        Ok(())
    }

    /// Nobody else can read a block without the ends of all earlier epochs. A lost one is written again.
    fn read_ends_back(&mut self) -> Result<(), ArchiveError> {
        let (newest, known) = (self.archive.members().newest(), self.archive.ends.clone());
        self.check_marker()?;
        let read = Archive::open(self.archive.store.clone(), &self.replica.genesis)?;
        read.check_ends(&known, "the ledger")?;
        self.archive = read;
        self.store_ends(newest)
    }

    /// The first and the last height of the segment that has this block, which lies below `next`.
    fn find_or_write(&mut self, height: Sequence) -> Result<(Sequence, Sequence), ArchiveError> {
        if let Some(last) = self.archive.claimed_end(height)? {
            return Ok((height, last));
        }
        let mut missing = folder_start(height).max(self.archive.first_block());
        let mut below = self.archive.segment_below(height)?.filter(|it| *it >= missing);
        loop {
            if let Some(first) = below {
                let last = self
                    .archive
                    .claimed_end(first)?
                    .ok_or_else(|| ArchiveError::missing(&layout::segment(first)))?;
                if last >= height {
                    return Ok((first, last));
                }
                missing = last.next();
            }
            self.write_again(missing)?;
            below = Some(missing);
        }
    }

    /// Writes a lost segment, exactly up to the next one.
    fn write_again(&mut self, first: Sequence) -> Result<(), ArchiveError> {
        let name = layout::segment(first);
        let state =
            self.replica.ledger.certified_state().ok_or_else(|| ArchiveError::missing(&name))?;
        let successor = self.archive.segments_from(first.next())?.first().map(|it| it.height);
        let end = successor.unwrap_or(self.next).min(layout::folder_end(first).next());
        if state.0.height().next() < end {
            return Err(ArchiveError::missing(&name));
        }
        let mut draft = SegmentDraft::new(first, Some(end), None);
        draft.fill(&self.replica.ledger, state.0.height())?;
        if self.store(first, draft, &state)?.is_some() {
            tracing::warn!("{name} was missing, and is written again");
        }
        Ok(())
    }
}
