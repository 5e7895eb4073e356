//! Confirms the changes of one feed from the reports of several replicas.
//!
//! The cursor moves only when f+1 replicas agree on the *next* change after it, or that there is none before some
//! position. One of them is correct, so nothing is invented and nothing is skipped. If the client has own replicas, one of
//! them has to be among the f+1.

use super::WatchAction;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::frames::feed_wire::{
    CREDIT_BYTES, FeedChange, FeedDemand, FeedId, FeedReport, Filter, Request, start_of,
};
use conclave_protocol::kv::call::{Position, Revision};
use conclave_protocol::own_voters::OwnVoters;
use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The replicas whose reports count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// The digest of the voters and their keys.
    pub members: Option<Digest>,
    /// Their number.
    pub count: usize,
    /// The number of equal reports that make a proof: f+1, or 1 if replicas do not lie.
    pub needed: usize,
    /// Those of them that are connected and have feeds.
    pub connected: BTreeSet<ReplicaId>,
}

/// The replicas, and the actions that wait for the caller.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) replicas: Replicas,
    pub(super) own: OwnVoters,
    /// The replica that learns of changes first; it matters only if one replica is enough.
    pub(super) leader: Option<ReplicaId>,
    /// The highest revision for which a stream has requested progress.
    pub(super) probed: Revision,
    pub(super) actions: VecDeque<WatchAction>,
    next_serial: u64,
}

/// One feed at all its replicas.
pub(super) struct Tally {
    channel: u8,
    pub(super) filter: Filter,
    /// Everything before it is confirmed.
    cursor: Position,
    /// Confirmed changes that were not taken yet, because their revision may have more.
    confirmed: Vec<FeedChange>,
    sources: BTreeMap<ReplicaId, ReplicaFeed>,
}

/// The feed at one replica. It was opened at or before the cursor.
struct ReplicaFeed {
    feed: FeedId,
    state: ReplicaFeedState,
    /// The replica claims that these are all changes from the cursor to `until`.
    changes: VecDeque<FeedChange>,
    until: Position,
    /// Bytes of changes since the opening: received, passed by the cursor, and acknowledged.
    received: u64,
    passed: u64,
    acknowledged: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplicaFeedState {
    Opening,
    Reporting,
    /// The replica lacks the changes at `until`.
    Lacks,
    /// A report was lost, malformed or false.
    Broken,
}

impl Outbox {
    fn send(&mut self, to: ReplicaId, feed: FeedId, demand: FeedDemand) {
        self.actions.push_back(WatchAction::Send(to, Request { feed, demand }));
    }

    /// The leader, if its feed alone is enough.
    pub(super) fn sole_source(&self) -> Option<ReplicaId> {
        self.leader.filter(|id| self.replicas.needed == 1 && self.replicas.connected.contains(id))
    }
}

impl Tally {
    pub(super) fn open(channel: u8, filter: Filter, from: Revision, out: &mut Outbox) -> Self {
        let (cursor, confirmed, sources) = (start_of(from), Vec::new(), BTreeMap::new());
        let mut tally = Self { channel, filter, cursor, confirmed, sources };
        if let Some(leader) = out.sole_source() {
            tally.open_at(leader, out);
        }
        tally.complete(out);
        tally
    }

    pub(super) fn close(self, out: &mut Outbox) {
        for (id, source) in self.sources {
            out.send(id, source.feed, FeedDemand::Close);
        }
    }

    pub(super) fn cursor(&self) -> Position {
        self.cursor
    }

    /// Whether enough replicas have begun to report.
    pub(super) fn is_established(&self, needed: usize) -> bool {
        self.sources.values().filter(|source| source.state == ReplicaFeedState::Reporting).count()
            >= needed
    }

    /// The number of replicas that lack the changes at the cursor.
    pub(super) fn lacking(&self) -> usize {
        let lacks = |source: &&ReplicaFeed| {
            source.state == ReplicaFeedState::Lacks && source.until == self.cursor
        };
        self.sources.values().filter(lacks).count()
    }

    /// Opens the feed at a replica, from the cursor on. Its earlier claims are forgotten.
    pub(super) fn open_at(&mut self, id: ReplicaId, out: &mut Outbox) {
        let feed = FeedId { channel: self.channel, serial: out.next_serial };
        out.next_serial += 1;
        out.send(id, feed, FeedDemand::Open { filter: self.filter.clone(), from: self.cursor });
        if out.probed >= self.cursor.revision {
            out.send(id, feed, FeedDemand::Probe(out.probed));
        }
        let source = ReplicaFeed {
            feed,
            state: ReplicaFeedState::Opening,
            changes: VecDeque::new(),
            until: self.cursor,
            received: 0,
            passed: 0,
            acknowledged: 0,
        };
        self.sources.insert(id, source);
    }

    /// Forgets all claims, and opens the feed at every replica.
    pub(super) fn reopen(&mut self, out: &mut Outbox) {
        self.sources.clear();
        self.complete(out);
    }

    /// Forgets the replicas that are gone, and opens the feed at those that have none. Where one replica is enough,
    /// the others are asked only if it fails.
    pub(super) fn complete(&mut self, out: &mut Outbox) {
        self.sources.retain(|id, _| out.replicas.connected.contains(id));
        let works = |source: &ReplicaFeed| {
            matches!(source.state, ReplicaFeedState::Opening | ReplicaFeedState::Reporting)
        };
        if out.replicas.needed == 1 && self.sources.values().any(works) {
            return;
        }
        for id in out.replicas.connected.clone() {
            if !self.sources.contains_key(&id) {
                self.open_at(id, out);
            }
        }
    }

    /// Gives another chance to the replicas whose feed broke, or which lacked changes that are confirmed by now.
    pub(super) fn repair(&mut self, out: &mut Outbox) {
        let cursor = self.cursor;
        self.sources.retain(|_, source| match source.state {
            ReplicaFeedState::Opening | ReplicaFeedState::Reporting => true,
            ReplicaFeedState::Lacks => source.until >= cursor,
            ReplicaFeedState::Broken => false,
        });
        self.complete(out);
    }

    pub(super) fn probe(&self, revision: Revision, out: &mut Outbox) {
        for (id, source) in &self.sources {
            out.send(*id, source.feed, FeedDemand::Probe(revision));
        }
    }

    /// Counts a report, and moves the cursor as far as is proven.
    pub(super) fn on_report(&mut self, id: ReplicaId, report: FeedReport, out: &mut Outbox) {
        let Some(source) = self.sources.get_mut(&id).filter(|it| it.feed == report.feed) else {
            return;
        };
        let (before, lacks) = (self.cursor, report.lacks);
        source.add(report);
        source.pass(before);
        self.confirm(out);
        for (id, source) in &mut self.sources {
            if source.passed - source.acknowledged >= CREDIT_BYTES / 4 {
                source.acknowledged = source.passed;
                out.send(*id, source.feed, FeedDemand::Acknowledge(source.passed));
            }
        }
        if lacks {
            self.complete(out);
        } else if out.replicas.needed == 1 && self.cursor > before {
            self.sources.retain(|other, source| {
                let stays = *other == id || Some(*other) == out.leader;
                if !stays {
                    out.send(*other, source.feed, FeedDemand::Close);
                }
                stays
            });
        }
    }

    /// Takes the confirmed changes of the revisions that the cursor has left.
    pub(super) fn take_whole_revisions(&mut self) -> Vec<FeedChange> {
        let is_whole = |change: &FeedChange| {
            change.event.position().revision < self.cursor.revision
                || mistake!("watch-delivers-half-a-revision")
        };
        let whole = self.confirmed.partition_point(is_whole);
        self.confirmed.drain(..whole).collect()
    }

    /// Each round moves the cursor, and no further than a correct replica has reported.
    fn confirm(&mut self, out: &mut Outbox) {
        let (needed, own) = Self::witnesses(out);
        loop {
            let change = self.agreed_change(needed, &own).cloned();
            let next = change.as_ref().map(|change| change.event.position());
            let Some(cursor) = next.map(after).or_else(|| self.agreed_silence(needed, &own)) else {
                return;
            };
            for (id, source) in &mut self.sources {
                if source.contradicts(change.as_ref(), cursor) {
                    source.abandon();
                    out.actions.push_back(WatchAction::Contradicted(*id));
                }
                source.pass(cursor);
            }
            self.confirmed.extend(change);
            self.cursor = cursor;
        }
    }

    /// How many replicas must report the same, and the client's own voters, of which one must be among them.
    fn witnesses(out: &Outbox) -> (usize, OwnVoters) {
        if mistake!("watch-trusts-one-replica") {
            return (1, out.own.clone());
        }
        if mistake!("watch-without-own-replica") {
            return (out.replicas.needed, OwnVoters::default());
        }
        (out.replicas.needed, out.own.clone())
    }

    /// The change that `needed` replicas name as the next one.
    fn agreed_change(&self, needed: usize, own: &OwnVoters) -> Option<&FeedChange> {
        let names = |source: &ReplicaFeed, change: &FeedChange| {
            source.changes.front() == Some(change)
                || (mistake!("watch-confirms-a-later-change") && source.changes.contains(change))
        };
        let mut candidates = self.sources.values().filter_map(|source| source.changes.front());
        candidates.find(|change| {
            let naming = self.sources.iter().filter(|(_, source)| names(source, change));
            naming.clone().count() >= needed && own.are_met_by(naming.map(|(id, _)| *id))
        })
    }

    /// The furthest position beyond the cursor before which `needed` replicas know of no change.
    fn agreed_silence(&self, needed: usize, own: &OwnVoters) -> Option<Position> {
        let mut silences: Vec<Position> =
            self.sources.values().map(ReplicaFeed::silent_until).collect();
        silences.sort_unstable();
        let mut until = silences.into_iter().nth_back(needed.checked_sub(1)?)?;
        if own.are_demanded() {
            let sources = own.ids().iter().filter_map(|id| self.sources.get(id));
            until = until.min(sources.map(ReplicaFeed::silent_until).max()?);
        }
        (until > self.cursor).then_some(until)
    }
}

impl ReplicaFeed {
    fn add(&mut self, report: FeedReport) {
        if matches!(self.state, ReplicaFeedState::Lacks | ReplicaFeedState::Broken) {
            return;
        }
        let follows = report.from == self.until || mistake!("lost-report-unnoticed");
        if !follows || report.until < report.from {
            return self.abandon();
        }
        for change in report.changes {
            let position = change.event.position();
            let has_credit = self.received - self.acknowledged < CREDIT_BYTES;
            if !has_credit || !(self.until..report.until).contains(&position) {
                return self.abandon();
            }
            self.until = after(position);
            self.received += change.bytes();
            self.changes.push_back(change);
        }
        self.until = report.until;
        self.state =
            if report.lacks { ReplicaFeedState::Lacks } else { ReplicaFeedState::Reporting };
    }

    fn abandon(&mut self) {
        self.state = ReplicaFeedState::Broken;
        self.changes.clear();
        self.until = Position::default();
    }

    /// Drops the changes before the cursor.
    fn pass(&mut self, cursor: Position) {
        while let Some(change) = self.changes.front().filter(|it| it.event.position() < cursor) {
            self.passed += change.bytes();
            self.changes.pop_front();
        }
    }

    fn silent_until(&self) -> Position {
        self.changes.front().map_or(self.until, |change| change.event.position())
    }

    /// Whether its claims differ from the proven fact that `change`, if any, is the only one before `cursor`.
    fn contradicts(&self, change: Option<&FeedChange>, cursor: Position) -> bool {
        let first = self.changes.front().filter(|first| first.event.position() < cursor);
        first != change && (first.is_some() || self.until >= cursor)
    }
}

/// The first position after this one.
fn after(Position { revision, index }: Position) -> Position {
    index.checked_add(1).map_or(start_of(revision.next()), |index| Position { revision, index })
}
