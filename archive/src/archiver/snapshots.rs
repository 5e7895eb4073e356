//! Decides when a snapshot is due, and uploads it.

use super::{LOOK, Schedule, Writer};
use crate::error::{ArchiveError, Cause};
use crate::layout;
use crate::reading::{Archive, Listed};
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::snapshot_file::{self, Chunks, SnapshotError, SnapshotWriter};
use conclave_consensus::execution::storage::Storage;
use conclave_crypto::Digest;
use std::time::{Duration, Instant};

/// While blocks cannot be archived, a snapshot is this often due.
const INTERVAL_AT_GAP: Duration = Duration::from_secs(24 * 3600);

/// The newest snapshot of an archive, and the segments since.
pub(super) struct Snapshots {
    pub(super) newest: Option<Listed>,
    since: Instant,
    later_bytes: u64,
    least_bytes: u64,
}

impl Snapshots {
    /// Weighs the segments between the newest snapshot and the height `next`.
    pub(super) fn of(
        archive: &Archive,
        next: Sequence,
        schedule: Schedule,
    ) -> Result<Self, ArchiveError> {
        let (newest, least_bytes) = (archive.snapshots()?.pop(), schedule.snapshot_after_bytes);
        let mut snapshots = Self { newest, since: Instant::now(), later_bytes: 0, least_bytes };
        let mut from = newest.map_or(next, |it| it.height);
        while from < next && !snapshots.is_due() {
            archive
                .segments_from(from)?
                .into_iter()
                .filter(|it| it.height < next)
                .for_each(|it| snapshots.weigh(it));
            from = layout::folder_end(from).next();
        }
        Ok(snapshots)
    }

    pub(super) fn weigh(&mut self, segment: Listed) {
        if self.newest.is_some_and(|it| it.height < segment.height) {
            self.later_bytes = self.later_bytes.saturating_add(segment.bytes);
        }
    }

    /// So the snapshots never take much more space than the blocks do.
    fn is_due(&self) -> bool {
        self.newest.is_none_or(|it| self.later_bytes >= it.bytes.max(self.least_bytes))
    }

    fn take(&mut self, newest: Listed) {
        (self.newest, self.since, self.later_bytes) = (Some(newest), Instant::now(), 0);
    }
}

impl<S: Storage> Writer<S> {
    /// Blocks come first, unless they are of no use without a snapshot. None is saved while the ledger could be of another history.
    pub(super) fn save_snapshot_if_due(&mut self, is_behind: bool) -> Result<(), ArchiveError> {
        let is_urgent = self.snapshots.newest.is_none() && self.archive.first_block() > Sequence(1);
        let is_compared = self.parent.is_some() && self.ahead.is_none();
        if self.snapshots.is_due() && is_compared && (is_urgent || !is_behind) {
            self.save_snapshot()
        } else {
            Ok(())
        }
    }

    /// Saves the state although the blocks that led to it are missing.
    pub(super) fn save_snapshot_at_gap(&mut self) -> Result<(), ArchiveError> {
        let is_below_gap = self.snapshots.newest.is_none_or(|it| it.height < self.next);
        if is_below_gap || self.snapshots.since.elapsed() >= INTERVAL_AT_GAP {
            self.save_snapshot()
        } else {
            Ok(())
        }
    }

    /// Checks the snapshot while it is uploaded. A failed or stalled call ends the upload, which frees the state that it pins.
    fn save_snapshot(&mut self) -> Result<(), ArchiveError> {
        self.check_marker()?;
        // Another writer may have saved one.
        if let Some(newer) =
            self.archive.snapshots()?.pop().filter(|it| Some(*it) > self.snapshots.newest)
        {
            self.snapshots.take(newer);
            return Ok(());
        }
        let Some((target, state)) = self.replica.ledger.certified_state() else { return Ok(()) };
        let (height, name) = (target.height(), layout::snapshot(target.height()));
        if self.snapshots.newest.is_some_and(|it| it.height >= height) {
            return Ok(());
        }
        let (genesis, secret) = (self.replica.genesis.clone(), Digest::from_bytes(rand::random()));
        let chunks = SnapshotWriter::new(self.replica.ledger.clone(), target, state)?;
        let (mut upload, mut looked) = (self.archive.store.upload(name.clone())?, Instant::now());
        let uploaded = chunks.map(|chunk| {
            let chunk = chunk?;
            upload.write(&chunk)?;
            // A large state takes hours, and new blocks must not wait for it. The next step reports their failure.
            if looked.elapsed() >= LOOK {
                while self.write_segment().unwrap_or(false) {}
                self.publish();
                looked = Instant::now();
            }
            Ok::<_, ArchiveError>(chunk)
        });
        let summary = snapshot_file::read(Chunks::new(uploaded), &genesis, &secret, &mut |_| Ok(())).map_err(|error| {
            if matches!(error, SnapshotError::Read(_)) {
                return ArchiveError::of_snapshot(&name, error);
            }
            Cause::Ledger.because(format!("{name} is not written, since the replica's state {error}; run `conclave-node ledger verify`"))
        })?;
        self.check_marker()?;
        upload.finish()?;
        tracing::info!(height = height.0, bytes = summary.bytes, "archived a snapshot");
        self.snapshots.take(Listed { height, bytes: summary.bytes });
        Ok(())
    }
}
