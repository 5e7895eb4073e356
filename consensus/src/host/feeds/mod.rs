//! Serves feeds: pushes the changes of each block to the clients that watch their keys.
//!
//! A live feed is served from [`RecentChanges`], which the ledger's owner fills, and a late one from the changelog. Both
//! are read beside the ledger's owner, so blocks never wait for a feed. A feed holds no changes, only its place among
//! them, and stops while its client has not acknowledged [`CREDIT_BYTES`].

mod blocks;
#[cfg(test)]
mod tests;

use super::Offence;
use blocks::Blocks;
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::changelog::{BlockChanges, ReadError};
use conclave_ledger::storage::Storage;
use conclave_protocol::frames::feed_wire::{
    CREDIT_BYTES, FeedChange, FeedDemand, FeedId, FeedReport, Filter, Request, UNREPORTED_MAX,
    start_of,
};
use conclave_protocol::kv::call::{Position, Revision};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ClientId;
use conclave_protocol::wire::FRAME_BYTES_MAX;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use blocks::RecentChanges;

/// A report takes no further change once it has this many bytes.
const REPORT_BYTES: u64 = 256 << 10;

/// The largest change that fits into a frame beside those.
const CHANGE_BYTES_MAX: u64 = FRAME_BYTES_MAX as u64 - 2 * REPORT_BYTES;

/// A feed's turn ends with the block by which it has looked at this many bytes.
const TURN_BYTES: usize = 1 << 20;

/// The connections of clients, as [`FeedHost::serve`] needs them.
pub trait FeedLinks<C> {
    /// Whether a connection takes a report now; `None` if it is gone.
    fn has_capacity(&self, connection: C) -> Option<bool>;

    /// Sends a report.
    fn send(&mut self, connection: C, report: FeedReport);

    /// Notes that a feed has ended because the storage could not be read. Its client relies on other replicas.
    fn unreadable(&mut self, error: StorageError);
}

/// The feeds of all clients; `C` identifies connections.
///
/// The caller calls [`Self::serve`] after each request, after each block that [`RecentChanges`] took, when a connection
/// has capacity again, and at the time that the last call returned.
pub struct FeedHost<S, C> {
    blocks: Blocks<S>,
    /// By connection and channel.
    feeds: BTreeMap<(C, u8), Feed>,
    heartbeat_ms: u64,
    next_heartbeat_ms: u64,
    /// Whether the ledger's revision has to be read, because [`RecentChanges`] may have missed a block.
    is_outdated: bool,
}

struct Feed {
    id: FeedId,
    client: ClientId,
    filter: Filter,
    /// How far it has looked, and how far it has told its client.
    cursor: Position,
    reported: Position,
    /// Bytes of changes since it was opened.
    sent: u64,
    acknowledged: u64,
    /// The lowest and the highest revision after which the client wants a report.
    probes: Option<(Revision, Revision)>,
    /// Whether it reports at its next turn, even without news.
    owes_report: bool,
}

/// Reads a client's frame for [`FeedHost::request`]. Returns the request if it is valid, and the charge for it.
#[must_use]
pub fn feed_request(frame: &[u8]) -> (Option<Request>, Offence) {
    match Request::decode(frame).ok().filter(Request::is_valid) {
        Some(request) => (Some(request), Offence::Read { operations: frame.len(), result: 0 }),
        None => (None, Offence::Forged),
    }
}

impl<S: Storage, C: Copy + Ord> FeedHost<S, C> {
    /// A host without feeds. `heartbeat_ms` is [`HEARTBEAT_MS`](conclave_protocol::frames::feed_wire::HEARTBEAT_MS) outside the
    /// simulator.
    #[must_use]
    pub fn new(ledger: LedgerHandle<S>, recent: Arc<RecentChanges>, heartbeat_ms: u64) -> Self {
        let (blocks, feeds) = (Blocks::new(ledger, recent), BTreeMap::new());
        Self { blocks, feeds, heartbeat_ms, next_heartbeat_ms: 0, is_outdated: false }
    }

    /// The number of open feeds.
    #[must_use]
    pub fn count(&self) -> usize {
        self.feeds.len()
    }

    /// Ends the feeds of a connection at once. A caller that reuses its identifiers has to; others may leave it to
    /// [`Self::serve`].
    pub fn close(&mut self, connection: C) {
        self.feeds.retain(|(of, _), _| *of != connection);
    }

    /// Handles a request that [`feed_request`] has accepted.
    pub fn request(
        &mut self,
        connection: C,
        client: ClientId,
        Request { feed: id, demand }: Request,
    ) {
        let key = (connection, id.channel);
        let feed = self.feeds.get_mut(&key).filter(|feed| feed.id == id);
        match (demand, feed) {
            (FeedDemand::Open { filter, from }, _) => {
                self.feeds.insert(key, Feed::new(id, client, filter, from));
                self.is_outdated = true;
            }
            (FeedDemand::Acknowledge(bytes), Some(feed)) => {
                feed.acknowledged = bytes.clamp(feed.acknowledged, feed.sent);
            }
            (FeedDemand::Probe(revision), Some(feed)) => {
                let (lowest, highest) = feed.probes.unwrap_or((revision, revision));
                feed.probes = Some((lowest.min(revision), highest.max(revision)));
            }
            (FeedDemand::Close, Some(_)) => drop(self.feeds.remove(&key)),
            (FeedDemand::Acknowledge(_) | FeedDemand::Probe(_) | FeedDemand::Close, None) => {}
        }
    }

    /// Gives each feed one turn. Returns when to call again at the latest, or `None` if there were no feeds.
    pub fn serve(&mut self, now_ms: u64, links: &mut impl FeedLinks<C>) -> Option<u64> {
        self.blocks.follow(!self.feeds.is_empty());
        if self.feeds.is_empty() {
            return None;
        }
        if self.blocks.ledger.is_disputed() {
            // The feeds pause without a word, so that their clients turn to other replicas.
            self.feeds.retain(|(connection, _), _| links.has_capacity(*connection).is_some());
            return Some(now_ms + self.heartbeat_ms);
        }
        let is_heartbeat = now_ms >= self.next_heartbeat_ms;
        if is_heartbeat {
            self.next_heartbeat_ms = now_ms + self.heartbeat_ms;
        }
        let reads_revision = std::mem::take(&mut self.is_outdated) || is_heartbeat;
        let current = self.blocks.current(reads_revision).unwrap_or_else(|error| {
            links.unreadable(error);
            Revision(0)
        });
        let (blocks, mut due_ms) = (&mut self.blocks, self.next_heartbeat_ms);
        self.feeds.retain(|(connection, _), feed| {
            feed.owes_report |= is_heartbeat;
            if !feed.can_advance(current) && !feed.has_to_report() {
                return true;
            }
            match links.has_capacity(*connection) {
                Some(true) => {}
                Some(false) => return true,
                None => return false,
            }
            let mut changes = Vec::new();
            let looked = feed.look(blocks, current, now_ms, &mut changes);
            let lacks = looked.is_err();
            match looked {
                Ok(resumes_ms) => due_ms = due_ms.min(resumes_ms.unwrap_or(u64::MAX)),
                Err(ReadError::Dropped) => {}
                Err(ReadError::Storage(error)) => links.unreadable(error),
            }
            if lacks || !changes.is_empty() || feed.has_to_report() {
                links.send(*connection, feed.report(changes, lacks));
            }
            !lacks
        });
        self.blocks.release(self.feeds.values().map(|feed| feed.cursor.revision));
        Some(due_ms)
    }
}

impl Feed {
    fn new(id: FeedId, client: ClientId, filter: Filter, from: Position) -> Self {
        let (cursor, reported, probes) = (from, from, None);
        Self {
            id,
            client,
            filter,
            cursor,
            reported,
            sent: 0,
            acknowledged: 0,
            probes,
            owes_report: true,
        }
    }

    fn has_credit(&self) -> bool {
        self.sent - self.acknowledged < CREDIT_BYTES
    }

    fn can_advance(&self, current: Revision) -> bool {
        self.cursor.revision <= current && self.has_credit()
    }

    fn has_to_report(&self) -> bool {
        self.owes_report
            || self.probes.is_some_and(|(lowest, _)| lowest < self.cursor.revision)
            || self.cursor.revision.0 - self.reported.revision.0 >= UNREPORTED_MAX
    }

    fn report(&mut self, changes: Vec<FeedChange>, lacks: bool) -> FeedReport {
        let (from, until) = (self.reported, self.cursor);
        (self.reported, self.owes_report) = (until, false);
        let probes = self.probes.filter(|(_, highest)| *highest >= until.revision);
        self.probes = probes.map(|(lowest, highest)| (lowest.max(until.revision), highest));
        FeedReport { feed: self.id, from, changes, until, lacks }
    }

    /// Gathers the changes of one turn. Returns when the feed can go on, unless it waits for a block or for credit.
    fn look<S: Storage>(
        &mut self,
        blocks: &mut Blocks<S>,
        current: Revision,
        now_ms: u64,
        changes: &mut Vec<FeedChange>,
    ) -> Result<Option<u64>, ReadError> {
        let (sent_max, mut looked_bytes) = (self.sent + REPORT_BYTES, 0);
        while self.can_advance(current) {
            if self.sent >= sent_max || looked_bytes >= TURN_BYTES {
                return Ok(Some(now_ms));
            }
            if let Some(until_ms) = blocks.throttled(self.cursor.revision, &self.client, now_ms) {
                return Ok(Some(until_ms));
            }
            let (revision, client) = (self.cursor.revision, self.client);
            let take = |block: &BlockChanges, storage: &S| {
                self.take(block, storage, sent_max, changes).map(|()| self.cursor.revision)
            };
            match blocks.visit(revision, (&client, now_ms), take)? {
                Some(bytes) => looked_bytes += bytes,
                // The revision of the switch has changed no key.
                None => self.cursor = self.cursor.max(start_of(revision.next())),
            }
        }
        Ok(None)
    }

    /// Moves the cursor through a block, as far as the credit and the size of a report allow.
    fn take(
        &mut self,
        block: &BlockChanges,
        storage: &impl Storage,
        sent_max: u64,
        changes: &mut Vec<FeedChange>,
    ) -> Result<(), ReadError> {
        let passed = block.changes().partition_point(|change| change.position < self.cursor);
        for change in &block.changes()[passed..] {
            if !self.filter.contains(&change.key) {
                continue;
            }
            self.cursor = change.position;
            if !self.has_credit() || self.sent >= sent_max {
                return Ok(());
            }
            let change = carried(block, storage, change, self.filter.previous)?;
            self.sent += change.bytes();
            changes.push(change);
        }
        self.cursor = start_of(block.last().next());
        Ok(())
    }
}

/// A change as a feed carries it. It depends on the block alone, or correct replicas would not agree on it.
fn carried(
    block: &BlockChanges,
    storage: &impl Storage,
    change: &conclave_ledger::recording::RecordedChange,
    wants_previous: bool,
) -> Result<FeedChange, ReadError> {
    let previous_omitted = wants_previous && change.is_previous_omitted();
    let event = block.event(storage, change, wants_previous && !previous_omitted)?;
    let mut change = FeedChange { event, previous_omitted };
    if change.bytes() > CHANGE_BYTES_MAX {
        change.previous_omitted |= change.event.previous.take().is_some();
    }
    Ok(change)
}
