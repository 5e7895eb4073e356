//! Decides when a snapshot is due, and uploads it.

use super::{LOOK, Schedule, Writer};
use crate::error::{ArchiveError, Cause};
use crate::layout;
use crate::reader::{Archive, ListedObject};
use conclave_crypto::Digest;
use conclave_ledger::snapshot_file::{self, Chunks, SnapshotError, SnapshotWriter};
use conclave_ledger::storage::Storage;
use conclave_protocol::types::Sequence;
use std::time::Instant;

/// While blocks cannot be archived, a snapshot is this often due, by the ledger's time.
const INTERVAL_AT_GAP_MS: u64 = 24 * 3_600_000;

/// After a failed upload, the next one waits so many times as long as that took.
const PAUSE_FACTOR: u32 = 4;

/// The newest snapshot of an archive, and the segments since.
pub(super) struct Snapshots {
    pub(super) newest: Option<ListedObject>,
    /// Why the last upload has failed, and when the next may begin.
    failure: Option<(ArchiveError, Instant)>,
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
        let mut snapshots = Self { newest, failure: None, later_bytes: 0, least_bytes };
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

    pub(super) fn weigh(&mut self, segment: ListedObject) {
        if self.newest.is_some_and(|it| it.height < segment.height) {
            self.later_bytes = self.later_bytes.saturating_add(segment.bytes);
        }
    }

    /// So the snapshots never take much more space than the blocks do.
    fn is_due(&self) -> bool {
        self.newest.is_none_or(|it| self.later_bytes >= it.bytes.max(self.least_bytes))
    }

    fn take(&mut self, newest: ListedObject) {
        (self.newest, self.later_bytes) = (Some(newest), 0);
    }
}

impl<S: Storage> Writer<S> {
    /// Notices a snapshot that another writer has saved, and one that is lost.
    pub(super) fn list_snapshots(&mut self) -> Result<(), ArchiveError> {
        let listed = self.archive.snapshots()?.pop();
        if listed < self.snapshots.newest {
            (self.snapshots.newest, self.snapshots.later_bytes) = (listed, u64::MAX);
        } else if let Some(newer) = listed.filter(|it| Some(*it) > self.snapshots.newest) {
            self.snapshots.take(newer);
        }
        Ok(())
    }

    pub(super) fn gives_state(&self) -> bool {
        self.archive.gives_state(self.snapshots.newest.map(|it| it.height))
    }

    /// Blocks come first, unless they are of no use without a snapshot. None is saved while the ledger could be of another history.
    pub(super) fn save_snapshot_if_due(&mut self, is_behind: bool) -> Result<(), ArchiveError> {
        let is_compared = self.parent.is_some() && self.ahead.is_none();
        self.save_snapshot_if(|writer| {
            is_compared && (!writer.gives_state() || (writer.snapshots.is_due() && !is_behind))
        })
    }

    /// Saves the state although the blocks that led to it are missing.
    pub(super) fn save_snapshot_at_gap(&mut self) -> Result<(), ArchiveError> {
        self.save_snapshot_if(|writer| {
            let (ledger, above_gap) = (
                &writer.replica.ledger,
                writer.snapshots.newest.filter(|it| it.height >= writer.next),
            );
            let then = above_gap.and_then(|it| ledger.header(it.height).ok().flatten());
            let now = ledger.certified_state().map(|(target, _)| target.header);
            then.zip(now).is_none_or(|(then, now)| {
                now.timestamp.0.saturating_sub(then.timestamp.0) >= INTERVAL_AT_GAP_MS
            })
        })
    }

    fn save_snapshot_if(&mut self, is_due: impl Fn(&Self) -> bool) -> Result<(), ArchiveError> {
        if !is_due(self) {
            return Ok(());
        }
        if let Some((error, _)) =
            self.snapshots.failure.as_ref().filter(|(_, retry)| Instant::now() < *retry)
        {
            return Err(error.clone());
        }
        self.check_marker()?;
        self.list_snapshots()?;
        let began = Instant::now();
        let saved = if is_due(self) { self.save_snapshot() } else { Ok(()) };
        self.snapshots.failure = saved
            .clone()
            .err()
            .map(|error| (error, Instant::now() + PAUSE_FACTOR * began.elapsed()));
        saved
    }

    /// Checks the snapshot while it is uploaded. A failed or stalled call ends the upload, which frees the state that it pins.
    fn save_snapshot(&mut self) -> Result<(), ArchiveError> {
        let Some((target, state)) = self.replica.ledger.certified_state() else { return Ok(()) };
        let (height, name) = (target.height(), layout::snapshot(target.height()));
        if self.snapshots.newest.is_some_and(|it| it.height >= height) {
            self.snapshots.later_bytes = 0;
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
                let _ = self.write_segments();
                looked = Instant::now();
            }
            Ok::<_, ArchiveError>(chunk)
        });
        let summary = snapshot_file::read(Chunks::new(uploaded), &genesis, None, &secret, &mut |_| Ok(())).map_err(|error| {
            if matches!(error, SnapshotError::Read(_)) {
                return ArchiveError::of_snapshot(&name, error);
            }
            Cause::Ledger.because(format!("{name} is not written, since the replica's state {error}; run `conclave-node ledger verify`"))
        })?;
        // Otherwise a replay from an older state would end below this snapshot until the next segment is due.
        if self.next <= height {
            self.due = Some(Instant::now());
            let _ = self.write_segments();
        }
        self.check_marker()?;
        upload.finish()?;
        tracing::info!(height = height.0, bytes = summary.bytes, "archived a snapshot");
        self.snapshots.take(ListedObject { height, bytes: summary.bytes });
        Ok(())
    }
}
