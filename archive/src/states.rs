//! The way to the state after any archived block: a snapshot below it, and the blocks from there on.

use crate::error::{ArchiveError, Cause};
use crate::reader::{Archive, ListedObject};
use crate::segment::ProvenSegment;
use conclave_ledger::blocks::StoredBlock;
use conclave_protocol::message::{BlockHeader, CheckpointCertificate, EpochEnd};
use conclave_protocol::types::Sequence;

/// A proven block, with what the archive has for executing it.
#[derive(Debug)]
pub struct ReplayBlock<'a> {
    /// The block.
    pub block: &'a StoredBlock,
    /// Its segment.
    pub segment: &'a ProvenSegment,
    /// The certificate of the state after it, if it closes its segment or ends an epoch.
    pub certificate: Option<&'a CheckpointCertificate>,
    /// The end of the epoch, if it is the last block of one.
    pub end: Option<&'a EpochEnd>,
}

impl Archive {
    /// The height of its last block or its newest snapshot, whichever is higher; `None` if it has neither.
    ///
    /// # Errors
    /// When the store fails.
    pub fn newest_state(&self) -> Result<Option<Sequence>, ArchiveError> {
        let snapshot = self.snapshots()?.pop().map(|it| it.height);
        Ok(self.claimed_height()?.max(snapshot))
    }

    /// The newest snapshot from which its blocks lead to this height; `None` if they have to begin with the genesis.
    ///
    /// # Errors
    /// If it has neither such a snapshot nor the first block.
    pub fn snapshot_below(&self, height: Sequence) -> Result<Option<ListedObject>, ArchiveError> {
        let mut usable = self.snapshots()?;
        usable.retain(|it| self.gives_state(Some(it.height)));
        let snapshot = usable.iter().copied().rfind(|it| it.height <= height);
        if snapshot.is_some() || self.gives_state(None) {
            return Ok(snapshot);
        }
        let advice =
            usable.first().map(|it| format!("; it has the keys from block:{} on", it.height));
        Err(Cause::Gap.because(format!(
            "the archive begins with block {}, and has no snapshot from there up to block {height}{}",
            self.first_block(),
            advice.unwrap_or_default()
        )))
    }

    /// Checks that the state after this header belongs to its blocks. `source` says where that state is from.
    ///
    /// # Errors
    /// If it has another block at that height, or ends below it.
    pub fn check_state(&mut self, header: &BlockHeader, source: &str) -> Result<(), ArchiveError> {
        let first = self.first_block();
        if header.height.next() == first {
            self.segment(first)?.check_parent(Some(header.hash()))
        } else if header.height >= first {
            self.check_block(header.height, header.hash(), source)
        } else {
            Ok(())
        }
    }

    /// The highest block above `after` and up to `last` whose state it certifies.
    ///
    /// # Errors
    /// If a segment on the way down is missing or not proven.
    pub fn last_checkpoint(
        &mut self,
        after: Sequence,
        last: Sequence,
    ) -> Result<Option<Sequence>, ArchiveError> {
        let mut height = last;
        while height > after && height >= self.first_block() {
            let segment = self.segment_with(height)?;
            if segment.last().height == height && segment.closing_certificate().is_some() {
                return Ok(Some(height));
            }
            height = segment.first().height.minus(1);
        }
        Ok(None)
    }

    /// Passes on the blocks above `after` and up to `last`, until `take` fails. Its error is the inner one.
    ///
    /// # Errors
    /// If one of these blocks is missing or not proven.
    pub fn steps<E>(
        &mut self,
        (after, last): (Sequence, Sequence),
        mut take: impl FnMut(ReplayBlock<'_>) -> Result<(), E>,
    ) -> Result<Result<(), E>, ArchiveError> {
        let (mut next, mut parent) = (after.next(), None);
        while next <= last {
            let segment =
                if parent.is_some() { self.segment(next)? } else { self.segment_with(next)? };
            segment.check_parent(parent)?;
            for block in
                segment.blocks().iter().filter(|it| (next..=last).contains(&it.header.height))
            {
                let BlockHeader { height, epoch, next_epoch, .. } = block.header;
                let end = (next_epoch != epoch).then(|| self.epoch_end(epoch)).transpose()?;
                let closing =
                    segment.closing_certificate().filter(|it| it.checkpoint.height == height);
                let certificate = closing.or(end.as_ref().map(|it| &it.certificate));
                if let Err(error) =
                    take(ReplayBlock { block, segment: &segment, certificate, end: end.as_ref() })
                {
                    return Ok(Err(error));
                }
            }
            (next, parent) = (segment.last().height.next(), Some(segment.last().hash()));
        }
        Ok(Ok(()))
    }
}
