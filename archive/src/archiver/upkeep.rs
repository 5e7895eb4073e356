//! Goes over old segments: writes again those that are missing, and reads back those that are about to be pruned.

use super::Writer;
use super::draft::Draft;
use crate::error::{ArchiveError, Cause};
use crate::layout::{self, folder_start};
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::storage::Storage;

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
            self.surveyed = self.find_or_write(self.surveyed)?.1.next();
        }
        Ok(())
    }

    /// If the replica wants to prune, reads back the segments below that floor and clears them. Only whole segments are cleared, so the
    /// replica can write any later one again.
    pub(super) fn clear_for_pruning(&mut self) -> Result<(), ArchiveError> {
        let Some(wanted) = self.replica.clearance.wanted() else { return Ok(()) };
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
            self.list_snapshots()?;
            if self.gives_state() {
                self.replica.clearance.grant(cleared);
            }
        }
        Ok(())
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
        let mut draft = Draft::new(first, Some(end), None);
        draft.fill(&self.replica.ledger, state.0.height())?;
        if self.store(first, draft, &state)?.is_some() {
            tracing::warn!("{name} was missing, and is written again");
        }
        Ok(())
    }
}
