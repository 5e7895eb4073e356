//! The thread of a replica that writes its archive. It only reads the ledger, so agreement never waits for it.

mod draft;
mod flush;
mod segments;
mod snapshots;
#[cfg(test)]
mod tests;
mod upkeep;

pub use flush::{Flush, last_request};

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, MARKER};
use crate::marker::Marker;
use crate::reader::{Archive, ListedObject};
use crate::segment::ProvenSegment;
use crate::store::{Access, Store};
use conclave_config::archive::Location;
use conclave_crypto::Digest;
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::prune_gate::PruneGate;
use conclave_ledger::storage::Storage;
use conclave_protocol::frames::client_wire::ArchiveStatus;
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::{Sequence, Timestamp};
use draft::SegmentDraft;
use flush::Flushing;
use parking_lot::Mutex;
use snapshots::Snapshots;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The time between two looks at the ledger.
const LOOK: Duration = Duration::from_millis(500);

/// The same while the replica waits to stop.
const QUICK_LOOK: Duration = Duration::from_millis(100);

/// The pause after a failure doubles up to this.
const RETRY_MAX: Duration = Duration::from_secs(30);

/// An idle archiver looks at its store this often, so that it notices when the marker, the last segment or the snapshot is gone.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// A backlog of blocks gets so much time before each turn of the other jobs, whose failures cause pauses.
const BACKLOG_TURN: Duration = Duration::from_secs(10);

/// When an archiver writes.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The longest that a stable block waits for its segment.
    pub interval: Duration,
    /// A snapshot is due when the segments since the last one outweigh both that snapshot and this.
    pub snapshot_after_bytes: u64,
}

/// What an archiver publishes of itself.
pub type SharedStatus = Arc<Mutex<ArchiveStatus>>;

/// Writes a ledger's stable blocks and some of its states to an archive, and clears for pruning what it has read back.
pub struct Archiver<S> {
    location: Location,
    access: Access,
    replica: Replica<S>,
    /// `None` until the archive was opened.
    writer: Option<Writer<S>>,
    has_failed: bool,
}

/// The parts of a replica that its archive needs.
struct Replica<S> {
    genesis: Arc<Genesis>,
    ledger: LedgerHandle<S>,
    schedule: Schedule,
    prune_gate: Arc<PruneGate>,
    status: SharedStatus,
    flushing: Arc<Flushing>,
}

/// The progress in one archive. Its parts are in the modules beside this one.
struct Writer<S> {
    replica: Replica<S>,
    archive: Archive,
    probed: Instant,
    /// The lowest block that the archive is not known to have.
    next: Sequence,
    /// The hash and the time of the block below it, if they are known.
    parent: Option<(Digest, Timestamp)>,
    /// The highest segment that it has written or read.
    last_segment: Option<ListedObject>,
    draft: Option<SegmentDraft>,
    /// The segment at `next`, if it is there already and the ledger has not reached its end.
    ahead: Option<ProvenSegment>,
    /// When the next stable checkpoint has to close a segment; `None` while the last segment ends at the newest one.
    due: Option<Instant>,
    snapshots: Snapshots,
    /// Since the start, the segments below this height were found to exist.
    surveyed: Sequence,
    /// No segment can be cleared for pruning until the floor is to pass this block.
    uncleared: Sequence,
}

impl<S: Storage> Archiver<S> {
    /// An archiver that has touched nothing yet.
    #[must_use]
    pub fn new(
        (location, access): (Location, Access),
        genesis: Arc<Genesis>,
        ledger: LedgerHandle<S>,
        schedule: Schedule,
        (prune_gate, status): (Arc<PruneGate>, SharedStatus),
    ) -> Self {
        status.lock().interval_ms =
            u64::try_from(schedule.interval.as_millis()).unwrap_or(u64::MAX);
        let replica =
            Replica { genesis, ledger, schedule, prune_gate, status, flushing: Arc::default() };
        Self { location, access, replica, writer: None, has_failed: false }
    }

    /// The handle by which its replica waits for it before a clean stop.
    #[must_use]
    pub fn flush(&self) -> Flush<S> {
        Flush(self.replica.clone())
    }

    /// Runs until the stop of its [`Access`] is set. It tries again after every failure.
    pub fn run(mut self) {
        let mut pause = Duration::ZERO;
        while self.sleep(pause) {
            pause = match self.step() {
                Ok(true) => Duration::ZERO,
                Ok(false) => LOOK,
                Err(_) => (2 * pause).clamp(LOOK, RETRY_MAX),
            };
        }
    }

    /// Returns whether the work goes on. A flush cuts the pause short.
    fn sleep(&self, pause: Duration) -> bool {
        let end = Instant::now() + pause;
        while self.access.stop.sleep(pause.min(QUICK_LOOK)) {
            if Instant::now() >= end || self.replica.flushing.is_wanted.load(Relaxed) {
                return true;
            }
        }
        false
    }

    /// Does a bounded piece of each job, apart from a snapshot. Returns whether more is waiting.
    fn step(&mut self) -> Result<bool, ArchiveError> {
        let done = self.work();
        if let Some(writer) = &self.writer {
            writer.publish();
        }
        self.has_failed = done.is_err();
        let trouble = done.as_ref().err();
        if trouble.is_none_or(|it| it.cause() != Cause::Stopped) {
            self.report(trouble);
        }
        done
    }

    fn work(&mut self) -> Result<bool, ArchiveError> {
        match &mut self.writer {
            // The credentials or the mount may have changed.
            Some(writer) if self.has_failed => {
                writer.archive.store = Store::open(&self.location, &self.access)?;
                if writer.check_marker().is_err() {
                    *writer = Writer::open(&self.replica, writer.archive.store.clone())?;
                }
            }
            Some(_) => {}
            None => {
                self.writer =
                    Some(Writer::open(&self.replica, Store::open(&self.location, &self.access)?)?)
            }
        }
        self.writer.as_mut().map_or(Ok(false), Writer::work)
    }

    fn report(&self, trouble: Option<&ArchiveError>) {
        let (archive, mut status) = (&self.location, self.replica.status.lock());
        let words = trouble.map(ToString::to_string);
        match trouble {
            _ if status.trouble == words => return,
            Some(error) => {
                tracing::error!(
                    cause = error.cause().name(),
                    "archiving and pruning wait for {}",
                    error.at(archive)
                )
            }
            None => tracing::info!(%archive, "archiving goes on"),
        }
        (status.trouble, status.cause) = (words, trouble.map(|it| it.cause().name().to_owned()));
    }
}

impl<S> Clone for Replica<S> {
    fn clone(&self) -> Self {
        let Self { genesis, ledger, schedule, prune_gate, status, flushing } = self;
        Self {
            genesis: genesis.clone(),
            ledger: ledger.clone(),
            schedule: *schedule,
            prune_gate: prune_gate.clone(),
            status: status.clone(),
            flushing: flushing.clone(),
        }
    }
}

impl<S: Storage> Writer<S> {
    /// Begins at the last segment that the ledger has reached, which it has to compare first.
    fn open(replica: &Replica<S>, store: Store) -> Result<Self, ArchiveError> {
        let archive = Archive::open(store, &replica.genesis)?;
        let stable = replica.ledger.stable(replica.ledger.height()?)?;
        let reached = stable.map_or(Sequence(1 << 62), |it| it.checkpoint.height);
        let next = archive.segment_below(reached)?.unwrap_or(archive.first_block());
        tracing::info!(height = next.0, "opened the archive");
        Ok(Self {
            replica: replica.clone(),
            probed: Instant::now(),
            next,
            parent: None,
            last_segment: None,
            draft: None,
            ahead: None,
            due: Some(Instant::now()),
            snapshots: Snapshots::of(&archive, next, replica.schedule)?,
            surveyed: archive.first_block(),
            uncleared: Sequence(0),
            archive,
        })
    }

    fn work(&mut self) -> Result<bool, ArchiveError> {
        if self.probed.elapsed() >= PROBE_INTERVAL {
            self.probe()?;
        }
        let is_behind = match self.write_segments() {
            Err(error) if error.cause() == Cause::Gap => {
                return self.save_snapshot_at_gap().and(Err(error));
            }
            written => written?,
        };
        // Pruning frees the disk, so a store that is too full for a snapshot must not hold it up.
        let kept_up = self.survey().and_then(|()| self.clear_for_pruning());
        self.save_snapshot_if_due(is_behind)?;
        kept_up.map(|()| is_behind)
    }

    /// An archive without its last segment is still valid, so only its writer can notice that loss.
    fn probe(&mut self) -> Result<(), ArchiveError> {
        self.check_marker()?;
        self.list_snapshots()?;
        self.probed = Instant::now();
        let Some(last) = self.last_segment else { return Ok(()) };
        if self.archive.segments_from(last.height)?.first() != Some(&last) {
            tracing::warn!("the store has lost or changed {}", layout::segment(last.height));
            *self = Self::open(&self.replica, self.archive.store.clone())?;
        }
        Ok(())
    }

    /// Returns whether blocks are left that could go on at once.
    fn write_segments(&mut self) -> Result<bool, ArchiveError> {
        let began = Instant::now();
        loop {
            let is_behind = self.write_segment()?;
            self.publish();
            if !is_behind || began.elapsed() >= BACKLOG_TURN {
                return Ok(is_behind);
            }
        }
    }

    /// Comes before every upload, since a folder is made again where its disk was.
    fn check_marker(&self) -> Result<(), ArchiveError> {
        if Marker::read(&self.archive.store, &self.archive.members().cluster())?
            != self.archive.marker
        {
            return Err(Cause::NoMarker.because(format!("{MARKER} was replaced")));
        }
        Ok(())
    }

    fn publish(&self) {
        let ledger = &self.replica.ledger;
        // Without a state to begin with, no block is backed up.
        let lacked = if self.gives_state() { self.next } else { self.archive.first_block() };
        let is_behind = !self.gives_state() || ledger.height().is_ok_and(|it| it >= lacked);
        let oldest = ledger.header(lacked).ok().flatten().map(|it| it.timestamp);
        let restored = if self.gives_state() { self.next.minus(1) } else { Sequence(0) };
        self.replica.flushing.restored.store(restored.0, Relaxed);
        let mut status = self.replica.status.lock();
        status.height = Some(self.next.minus(1));
        let since = || {
            oldest.or(self.parent.map(|(_, time)| time)).or(status.behind_since).unwrap_or_else(now)
        };
        status.behind_since = is_behind.then(since);
        status.snapshot = self.snapshots.newest.map(|it| it.height);
    }
}

fn now() -> Timestamp {
    Timestamp(
        u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(u64::MAX),
    )
}
