//! Finds, reads and proves the objects of an archive.

use crate::error::{ArchiveError, Cause};
use crate::layout::{
    self, BLOCKS, SEGMENT_ENDING, SNAPSHOT_ENDING, SNAPSHOTS, folder_start, without_checksum,
};
use crate::marker::Marker;
use crate::segment::{HEAD_BYTES, Head, OBJECT_BYTES_MAX, ProvenSegment, Segment};
use crate::store::Store;
use conclave_crypto::Digest;
use conclave_protocol::epoch_chain::{EpochChain, EpochLink};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{BatchChange, EpochEnd};
use conclave_protocol::types::{Epoch, Sequence};
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::wire::{self, FRAME_BYTES_MAX};
use serde::{Deserialize, Serialize};
use std::io::BufRead;

/// An archive of one cluster.
pub struct Archive {
    pub(crate) store: Store,
    pub(crate) marker: Marker,
    /// The members and the version, as far as the ends of epochs have been read.
    members: EpochChain,
    version: ClusterVersion,
    /// The hash of the last block of each epoch that has ended.
    pub(crate) ends: Vec<Digest>,
}

/// A segment or a snapshot, as a listing shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ListedObject {
    /// The height of a segment's first block, or of a snapshot's state.
    pub height: Sequence,
    /// The size of the object.
    pub bytes: u64,
}

impl ListedObject {
    /// Checks that a snapshot with the state at this height is what its name says.
    ///
    /// # Errors
    /// If the store has given it another name.
    pub fn check_height(&self, height: Sequence) -> Result<(), ArchiveError> {
        let other = || {
            ArchiveError::damaged(
                &layout::snapshot(self.height),
                format!("it has the state of block {height}"),
            )
        };
        (height == self.height).then_some(()).ok_or_else(other)
    }
}

impl Archive {
    /// Reads the marker and the ends of all epochs.
    ///
    /// # Errors
    /// If the store has no archive of this cluster, or an end is not proven.
    pub fn open(store: Store, genesis: &Genesis) -> Result<Self, ArchiveError> {
        let marker = Marker::read(&store, &genesis.cluster())?;
        let members =
            EpochChain::new(genesis).map_err(|error| Cause::Settings.because(error.to_string()))?;
        let mut archive =
            Self { store, marker, members, version: ClusterVersion::FIRST, ends: Vec::new() };
        while archive.follow_end()? {}
        Ok(archive)
    }

    /// Whether it lies in this store.
    #[must_use]
    pub fn is_in(&self, store: &Store) -> bool {
        self.store.places().last() == store.places().last()
    }

    /// The height with which it begins.
    #[must_use]
    pub fn first_block(&self) -> Sequence {
        self.marker.first_block
    }

    /// Whether its blocks continue the genesis, or the snapshot at this height.
    pub(crate) fn gives_state(&self, snapshot: Option<Sequence>) -> bool {
        snapshot.unwrap_or_default().next() >= self.first_block()
    }

    /// The changes of members that it proves.
    #[must_use]
    pub fn members(&self) -> &EpochChain {
        &self.members
    }

    /// The cluster's version in the newest epoch that it proves.
    #[must_use]
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Takes the end of the newest known epoch, and returns whether the archive has it.
    pub(crate) fn follow_end(&mut self) -> Result<bool, ArchiveError> {
        let (epoch, name) = (self.members.newest(), layout::epoch_end(self.members.newest()));
        let Some(end) = self.read_end(epoch)? else { return Ok(false) };
        self.members
            .extend(EpochLink::from(&end))
            .map_err(|why| ArchiveError::damaged(&name, why))?;
        self.ends.push(end.header.hash());
        if let Some(BatchChange::Version(switch)) = &end.batch.change {
            self.version = switch.version;
        }
        if self.version > ClusterVersion::NEWEST {
            let why = format!(
                "{name} switches to cluster version {}, which this release does not know; use a newer one",
                self.version
            );
            return Err(Cause::Foreign.because(why));
        }
        Ok(true)
    }

    fn read_end(&self, epoch: Epoch) -> Result<Option<EpochEnd>, ArchiveError> {
        let name = layout::epoch_end(epoch);
        let Some(object) = self.store.get(&name, FRAME_BYTES_MAX as u64)? else { return Ok(None) };
        let bytes = without_checksum(&object).map_err(|why| ArchiveError::damaged(&name, why))?;
        let end = wire::decode::<EpochEnd>(bytes, FRAME_BYTES_MAX).ok().filter(|end| {
            (end.header.epoch, end.next.epoch, end.batch.digest())
                == (epoch, epoch.next(), end.header.batch)
        });
        end.map(Some).ok_or_else(|| ArchiveError::damaged(&name, "it is not the end of that epoch"))
    }

    /// The proven end of an epoch.
    ///
    /// # Errors
    /// If it is missing or not proven.
    pub fn epoch_end(&self, epoch: Epoch) -> Result<EpochEnd, ArchiveError> {
        let name = layout::epoch_end(epoch);
        let end = self.read_end(epoch)?.ok_or_else(|| ArchiveError::missing(&name))?;
        let proven =
            self.members.signers(&end.header).and_then(|it| it.certified_by(&end.certificate));
        proven.map(|_| end).map_err(|why| ArchiveError::damaged(&name, why))
    }

    /// The lowest heights of the folders of segments, in order.
    pub(crate) fn folders(&self) -> Result<Vec<Sequence>, ArchiveError> {
        let names = self.store.folders(BLOCKS)?;
        let mut starts = Vec::from_iter(names.iter().filter_map(|it| layout::height_in(it, "")));
        starts.retain(|it| *it == folder_start(*it));
        starts.sort_unstable();
        Ok(starts)
    }

    /// The segments of one folder that begin at this height or above, in order.
    pub(crate) fn segments_from(
        &self,
        height: Sequence,
    ) -> Result<Vec<ListedObject>, ArchiveError> {
        let after = format!("{:012}", height.0);
        let mut listed = self.list(&layout::folder(height), &after, SEGMENT_ENDING)?;
        listed.retain(|it| it.height >= height && folder_start(it.height) == folder_start(height));
        Ok(listed)
    }

    /// The snapshots, the oldest first.
    ///
    /// # Errors
    /// When the store fails.
    pub fn snapshots(&self) -> Result<Vec<ListedObject>, ArchiveError> {
        self.list(SNAPSHOTS, "0", SNAPSHOT_ENDING)
    }

    fn list(
        &self,
        folder: &str,
        after: &str,
        ending: &str,
    ) -> Result<Vec<ListedObject>, ArchiveError> {
        let found = self.store.list(folder, after)?.into_iter();
        let listed = |(name, bytes): (String, u64)| {
            Some(ListedObject { height: layout::height_in(&name, ending)?, bytes })
        };
        let mut listed = Vec::from_iter(found.filter_map(listed));
        listed.sort_unstable();
        Ok(listed)
    }

    /// The first height of the highest segment that begins at or below this one.
    ///
    /// # Errors
    /// When the store fails.
    pub(crate) fn segment_below(&self, height: Sequence) -> Result<Option<Sequence>, ArchiveError> {
        let highest_in = |start| {
            let listed = self.segments_from(start)?;
            Ok::<_, ArchiveError>(listed.iter().map(|it| it.height).rfind(|it| *it <= height))
        };
        let own = folder_start(height);
        if let Some(found) = highest_in(own)? {
            return Ok(Some(found));
        }
        let lower = self.folders()?.into_iter().rev().filter(|it| *it < own);
        lower.map(highest_in).find_map(Result::transpose).transpose()
    }

    /// The height at which the segment that begins here claims to end; `None` if there is no such segment.
    pub(crate) fn claimed_end(&self, first: Sequence) -> Result<Option<Sequence>, ArchiveError> {
        let start = self.store.get_start(&layout::segment(first), HEAD_BYTES as u64)?;
        start.map(|it| Ok(Head::decode(&it, &self.members.cluster(), first)?.last)).transpose()
    }

    /// The height of its last block, as far as the last segment claims; `None` if it has no block yet.
    ///
    /// # Errors
    /// When the store fails, or that object is no segment.
    pub fn claimed_height(&self) -> Result<Option<Sequence>, ArchiveError> {
        self.segment_below(Sequence(1 << 62))?.map_or(Ok(None), |first| self.claimed_end(first))
    }

    /// Reads and proves the segment that begins with this block.
    ///
    /// # Errors
    /// If it is missing or not proven.
    pub fn segment(&mut self, first: Sequence) -> Result<ProvenSegment, ArchiveError> {
        let name = layout::segment(first);
        let object =
            self.store.get(&name, OBJECT_BYTES_MAX)?.ok_or_else(|| ArchiveError::missing(&name))?;
        let segment = Segment::decode(&object, &self.members.cluster(), first)?;
        drop(object);
        // A writer stores the ends first, but may have done so since they were read.
        while self.members.newest() < segment.checkpoint().header.next_epoch {
            if !self.follow_end()? {
                let end = layout::epoch_end(self.members.newest());
                return Err(
                    Cause::Damaged.because(format!("{end} is missing, and {name} needs it"))
                );
            }
        }
        let segment = segment.prove(&self.members)?;
        // Former members could sign another end, which would let them sign later blocks.
        for header in segment.blocks().iter().map(|it| &it.header) {
            let end = usize::try_from(header.epoch.0).ok().and_then(|it| self.ends.get(it));
            if header.next_epoch != header.epoch && end.is_some_and(|it| *it != header.hash()) {
                return Err(ArchiveError::other_history(
                    &layout::epoch_end(header.epoch),
                    header.height,
                    &name,
                ));
            }
        }
        Ok(segment)
    }

    /// Checks that the ends of epochs have these hashes, as far as it has them. `source` says where the hashes are from.
    pub(crate) fn check_ends(&self, known: &[Digest], source: &str) -> Result<(), ArchiveError> {
        let Some(epoch) = self.ends.iter().zip(known).position(|(own, known)| own != known) else {
            return Ok(());
        };
        let name = layout::epoch_end(Epoch(epoch as u64));
        Err(Cause::Fork
            .because(format!("{name} is of another history: it is not that of {source}")))
    }

    /// Checks that its block at this height has this hash. `source` says where the hash is from.
    ///
    /// # Errors
    /// If it has another block at that height, or none.
    pub(crate) fn check_block(
        &mut self,
        height: Sequence,
        hash: Digest,
        source: &str,
    ) -> Result<(), ArchiveError> {
        let segment = self.segment_with(height).map_err(|error| {
            if error.cause() == Cause::Gap {
                Cause::Gap.because(format!("{error} of {source}"))
            } else {
                error
            }
        })?;
        if segment.block(height).is_some_and(|it| it.header.hash() == hash) {
            return Ok(());
        }
        Err(ArchiveError::other_history(&segment.name(), height, source))
    }

    /// Reads and proves the segment that has this block.
    ///
    /// # Errors
    /// If the archive does not have that block, or its segment is not proven.
    pub fn segment_with(&mut self, height: Sequence) -> Result<ProvenSegment, ArchiveError> {
        let mut next = self.first_block();
        if height < next {
            return Err(Cause::Gap
                .because(format!("the archive begins with block {next}, above block {height}")));
        }
        if let Some(first) = self.segment_below(height.min(Sequence(1 << 62)))? {
            let segment = self.segment(first)?;
            if segment.last().height >= height {
                return Ok(segment);
            }
            next = segment.last().height.next();
        }
        Err(match self.claimed_height()? {
            Some(last) if last >= next => ArchiveError::missing(&layout::segment(next)),
            Some(last) => Cause::Gap
                .because(format!("the archive ends with block {last}, below block {height}")),
            None => Cause::Gap.because("the archive has no block yet"),
        })
    }

    /// The name and the bytes of a snapshot. They are not checked.
    #[must_use]
    pub fn snapshot(&self, listed: ListedObject) -> (String, impl BufRead + use<>) {
        let name = layout::snapshot(listed.height);
        (name.clone(), self.store.download(name, listed.bytes))
    }
}
