//! Adds segments at the end of an archive, and accepts those of other writers.
//!
//! A segment is named by its first height alone, and is created only if that name is free. So writers cannot overlap, whichever
//! lengths they choose.

use super::Writer;
use super::draft::SegmentDraft;
use crate::error::{ArchiveError, Cause};
use crate::layout::{self, with_checksum};
use crate::reader::ListedObject;
use crate::segment::ProvenSegment;
use conclave_ledger::blocks::StateAt;
use conclave_ledger::storage::Storage;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, Sequence};
use conclave_protocol::wire;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

impl<S: Storage> Writer<S> {
    /// Moves on by at most one segment, and returns whether stable blocks are left that could go on at once.
    pub(super) fn write_segment(&mut self) -> Result<bool, ArchiveError> {
        let Some(state) = self.replica.ledger.certified_state() else { return Ok(false) };
        let stable = state.0.height();
        if self.next > stable {
            return Ok(false);
        }
        if self.draft.is_none() && self.ahead.is_none() {
            match self.archive.segments_from(self.next)?.first() {
                Some(listed) if listed.height == self.next => {
                    self.ahead = Some(self.read_next(state.0.header.next_epoch)?);
                    self.note(*listed);
                }
                successor => {
                    let parent = self.parent.map(|(hash, _)| hash);
                    self.draft =
                        Some(SegmentDraft::new(self.next, successor.map(|it| it.height), parent));
                }
            }
        }
        if let Some(segment) = self.ahead.take() {
            segment.check_parent(self.parent.map(|(hash, _)| hash))?;
            self.compare(&segment, stable)?;
            if segment.last().height > stable {
                self.ahead = Some(segment);
                return Ok(false);
            }
            self.pass(segment.last(), stable);
        } else if let Some(mut draft) = self.draft.take() {
            let due =
                *self.due.get_or_insert_with(|| Instant::now() + self.replica.schedule.interval);
            draft.fill(&self.replica.ledger, stable)?;
            let is_due = due <= Instant::now() || self.replica.flushing.is_wanted.load(Relaxed);
            if !(draft.is_full() || draft.is_half_full() || is_due) {
                self.draft = Some(draft);
                return Ok(false);
            }
            match self.store(self.next, draft, &state)? {
                Some((last, bytes)) => {
                    self.note(ListedObject { height: self.next, bytes });
                    self.pass(&last, stable);
                }
                // Another writer was first. A listing may not show its segment yet.
                None => {
                    self.ahead = Some(self.read_next(state.0.header.next_epoch)?);
                    let listed = self.archive.segments_from(self.next)?;
                    listed
                        .first()
                        .filter(|it| it.height == self.next)
                        .copied()
                        .into_iter()
                        .for_each(|it| self.note(it));
                }
            }
        }
        Ok(self.next <= stable)
    }

    /// Reads the segment at `next`. If that fails for lack of an epoch's end, the ledger supplies the end.
    fn read_next(&mut self, epoch: Epoch) -> Result<ProvenSegment, ArchiveError> {
        match self.archive.segment(self.next) {
            Err(error)
                if error.cause() == Cause::Damaged && self.archive.members().newest() < epoch =>
            {
                self.check_marker()?;
                self.store_ends(epoch)?;
                self.archive.segment(self.next)
            }
            read => read,
        }
    }

    fn note(&mut self, segment: ListedObject) {
        self.snapshots.weigh(segment);
        self.last_segment = Some(segment);
    }

    fn pass(&mut self, last: &BlockHeader, stable: Sequence) {
        (self.next, self.parent) = (last.height.next(), Some((last.hash(), last.timestamp)));
        // The rest of a backlog does not wait, so that the archive soon ends at a checkpoint again.
        self.due = (last.height < stable).then(Instant::now);
    }

    /// Compares the highest stable block of a segment with the ledger's, if that has it. Their certificates may have other signers.
    pub(super) fn compare(
        &self,
        segment: &ProvenSegment,
        stable: Sequence,
    ) -> Result<(), ArchiveError> {
        let height = segment.last().height.min(stable);
        match (self.replica.ledger.linked_header(height)?, segment.block(height)) {
            (Some(own), Some(block)) if own != block.header => {
                Err(ArchiveError::other_history(&segment.name(), height, "the ledger"))
            }
            _ => Ok(()),
        }
    }

    /// Uploads a segment after the ends of epochs that prove it. Returns its last header and its size, unless its name is taken.
    pub(super) fn store(
        &mut self,
        first: Sequence,
        draft: SegmentDraft,
        state: &(TransferTarget, StateAt),
    ) -> Result<Option<(BlockHeader, u64)>, ArchiveError> {
        self.check_marker()?;
        self.store_ends(state.0.header.next_epoch)?;
        let (last, object) = draft.finish(&self.replica.ledger, state, self.archive.members())?;
        let bytes = object.len() as u64;
        if !self.archive.store.create(&layout::segment(first), object)? {
            return Ok(None);
        }
        tracing::debug!(first = first.0, last = last.height.0, bytes, "archived a segment");
        Ok(Some((last, bytes)))
    }

    /// Uploads the ends of the epochs below this one.
    pub(super) fn store_ends(&mut self, below: Epoch) -> Result<(), ArchiveError> {
        let own_end = |epoch: Epoch| {
            let found = self
                .replica
                .ledger
                .epoch_ends(epoch.0, 1)?
                .pop()
                .filter(|it| it.header.epoch == epoch);
            found.ok_or_else(|| {
                Cause::Gap.because(format!(
                    "{} is not written, since the ledger lacks it",
                    layout::epoch_end(epoch)
                ))
            })
        };
        while self.archive.members().newest() < below {
            let epoch = self.archive.members().newest();
            let name = layout::epoch_end(epoch);
            self.archive.store.create(&name, with_checksum(wire::encode(&own_end(epoch)?)))?;
            if !self.archive.follow_end()? {
                return Err(ArchiveError::missing(&name));
            }
        }
        // Where nothing is signed, a lost history may have left an end without its blocks.
        let Some(epoch) = below.0.checked_sub(1).map(Epoch) else { return Ok(()) };
        let header = self.archive.epoch_end(epoch)?.header;
        if header != own_end(epoch)?.header {
            return Err(ArchiveError::other_history(
                &layout::epoch_end(epoch),
                header.height,
                "the ledger",
            ));
        }
        Ok(())
    }
}
