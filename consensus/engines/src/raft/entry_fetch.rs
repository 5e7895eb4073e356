//! Decided entries for a follower that lacks entries which its leader no longer has in its log.
//!
//! Every ledger holds decided batches, each with its term. The leader sends a first run of them, and the follower asks
//! for more until the leader's log reaches back far enough. A replica whose ledger lacks them says so, and the follower
//! asks for a state instead. If the leader is silent, the follower asks the other
//! replicas, and at last for a state too.
//!
//! Each FETCH that the follower repeats brings a whole run once more if the first one was not lost but slow, and the
//! copy delays what comes after it. So the follower waits longer after each FETCH without an answer, and longer where
//! answers took long before.
//!
//! A run may come before the ledger or the log has room for it. Its entries then wait here, and the follower asks for
//! the next run once they are taken. The time for which its own ledger kept it waiting says nothing about the link.
//!
//! The batches enter the log like other entries: entries that a follower acknowledged must survive a power failure, and
//! its ledger is not synced with every block.

use super::Raft;
use super::message::{Entry, Message};
use super::proposing::UNEXECUTED_MAX;
use crate::engine::{Effect, Reject, To};
use conclave_crypto::mistake;
use conclave_protocol::decision::{RUN_BLOCKS, RUN_BYTES};
use conclave_protocol::response_time::ResponseTime;
use conclave_protocol::size::slow_link_ms;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;

/// The most entries that a host sends at a time: a run.
const RUN: u64 = RUN_BLOCKS as u64;
/// A follower waits at least this long for the next entry before it asks again, milliseconds.
const PATIENCE_MIN_MS: u64 = 200;
/// It waits at most this long, milliseconds.
const PATIENCE_MAX_MS: u64 = 16_000;
/// How often the wait doubles while no entry comes.
const DOUBLINGS_MAX: u32 = 3;
/// FETCHes without an answer after which another replica is asked.
const FETCHES_PER_REPLICA: u32 = 2;
/// If no entry came for so many election timeouts, although all other replicas were asked, one of them is asked for a
/// state.
const NO_BLOCKS_TIMEOUTS: u64 = 10;

/// The state of a follower that fetches entries.
#[derive(Default)]
pub(super) struct EntryFetch {
    /// The replica that sends the entries.
    from: Option<ReplicaId>,
    /// The follower asked for entries above this one.
    asked: Sequence,
    /// Bytes of the entries that came since then.
    run_bytes: usize,
    /// Since when the follower waits for the next entry.
    awaited_ms: u64,
    /// When the last entry came, or was last asked for.
    moved_ms: u64,
    /// FETCHes since the last entry came.
    unanswered: u32,
    /// How long the next entry takes; `None` before the first one. It decays with each run, not with each entry.
    response_time: Option<ResponseTime>,
    /// The size of the last entry that came.
    last_bytes: usize,
    /// Entries that wait for those before them or for room, each with its sender: one run at most.
    waiting: BTreeMap<Sequence, (ReplicaId, Entry)>,
    /// The last entry known to be decided, and since when this has not changed although the leader had executed more.
    behind: (Sequence, u64),
    /// How many replicas were asked since the last entry came.
    turn: usize,
    /// Whether entries were dropped because the leader's first heartbeat had not come.
    came_early: bool,
}

impl EntryFetch {
    /// How long the follower waits for the next entry before it asks again: an election timeout while it does not know
    /// yet how fast entries come.
    fn patience_ms(&self, timeout_ms: u64) -> u64 {
        let doublings = self.unanswered.saturating_sub(1).min(DOUBLINGS_MAX);
        let least_ms = PATIENCE_MIN_MS + slow_link_ms(self.last_bytes);
        let least_ms =
            if self.response_time.is_some() { least_ms } else { least_ms.max(timeout_ms) };
        self.response_time.unwrap_or_default().timeout_ms(least_ms, doublings, PATIENCE_MAX_MS)
    }

    /// Notes that an entry came. One that is known already counts too: the next one comes behind it.
    fn moved(&mut self, bytes: usize, now_ms: u64, timeout_ms: u64) {
        // After an outage, the wait was longer than the link needs.
        let took_ms = now_ms.saturating_sub(self.awaited_ms).min(self.patience_ms(timeout_ms));
        self.response_time.get_or_insert_default().raise(took_ms);
        self.last_bytes = bytes;
        (self.awaited_ms, self.moved_ms) = (now_ms, now_ms);
        (self.unanswered, self.turn) = (0, 0);
    }

    /// Notes that the follower has no room for entries, and so does not wait for its peer.
    fn pause(&mut self, now_ms: u64) {
        if self.from.is_some() {
            (self.awaited_ms, self.moved_ms) = (now_ms, now_ms);
        }
    }

    /// Notes that entries above `after` are asked for.
    fn ask(&mut self, after: Sequence, now_ms: u64) {
        if self.unanswered == 0 {
            // The silence after a short run is not the link's. If it counted, each wait would make the next one longer.
            if !mistake!("raft-silence-counts-as-response-time") {
                self.awaited_ms = now_ms;
            }
            if let Some(response_time) = &mut self.response_time {
                response_time.decay();
            }
        }
        self.unanswered += 1;
        (self.asked, self.run_bytes, self.moved_ms) = (after, 0, now_ms);
    }

    /// Asks no replica any more. The next one to ask is the leader.
    pub(super) fn stop(&mut self) {
        (self.from, self.unanswered, self.turn) = (None, 0, 0);
    }

    /// Whether no further entry of the run that was asked for will come.
    fn has_whole_run(&self, known: Sequence) -> bool {
        known.0 >= self.asked.0 + RUN || self.run_bytes >= RUN_BYTES
    }
}

impl Raft {
    /// The height up to which the ledger holds all blocks, or will hold them once it has executed the log.
    pub(super) fn decided_without_gap(&self) -> Sequence {
        if self.lacks_blocks() { self.delivered } else { self.decided }
    }

    /// Whether the ledger ends below the log's beginning: it was lost, and the journal was not.
    fn lacks_blocks(&self) -> bool {
        self.delivered < self.log.base().index && self.log.batch(self.delivered.next()).is_none()
    }

    /// Whether this replica can use decided entries, now or once it has room for them.
    fn wants_decided(&self) -> bool {
        !self.is_leader() && !self.installation.is_under_way() && !self.awaits_heartbeat()
    }

    /// Whether this replica takes more decided entries now. If the ledger was lost, they go straight to the ledger and
    /// not into the log.
    fn takes_decided(&self) -> bool {
        let handed_over = self.delivered.0.saturating_sub(self.executed.0);
        let has_enough = if self.lacks_blocks() {
            handed_over >= UNEXECUTED_MAX
        } else {
            self.has_enough_to_execute()
        };
        self.wants_decided() && !has_enough
    }

    pub(super) fn on_fetch(&mut self, from: ReplicaId, after: Sequence) {
        if !self.follower_fetched(from, after) && after < self.executed {
            self.out.push(Effect::Supply { to: from, after });
        }
    }

    /// Asks for a state in place of the next entries. If it may not, as when none was served just now, it asks each of
    /// the other replicas for the entries without waiting.
    pub(super) fn on_no_blocks(&mut self, from: ReplicaId, after: Sequence) {
        if !self.takes_decided() || after != self.decided_without_gap() {
            return;
        }
        self.install_for_want_of_blocks();
        let is_awaited = self.fetching.from == Some(from) && self.takes_decided();
        if is_awaited && self.fetching.turn < self.others().count() {
            // This was a reply, so the wait for the next replica starts short.
            (self.fetching.unanswered, self.fetching.awaited_ms) = (0, self.now_ms);
            self.fetching.from = self.next_to_ask();
            self.fetch_more();
        }
    }

    /// Entries of a run may pass each other on their way: those that come early wait for the others.
    pub(super) fn on_decided(&mut self, from: ReplicaId, index: Sequence, entry: Entry) {
        if !self.accepts_executed(from, index, &entry) {
            return;
        }
        let known = self.decided_without_gap();
        let bytes = entry.batch.bytes().len();
        if self.fetching.from.is_some() && index <= known {
            self.fetching.moved(bytes, self.now_ms, self.election_timeout_ms());
        }
        self.fetching.came_early |= self.awaits_heartbeat();
        if !self.wants_decided() || index <= known || index > known.plus(RUN) {
            return self.reject(from, Reject::Known);
        }
        self.fetching.waiting.insert(index, (from, entry));
        if self.fetching.from.replace(from).is_none() {
            // The leader sent these without a FETCH.
            (self.fetching.asked, self.fetching.run_bytes) = (known, 0);
            self.fetching.awaited_ms = self.now_ms;
        }
        self.take_fetched();
    }

    /// Takes the entries that follow on those known here, as long as there is room, and asks for the next run after the
    /// last one.
    pub(super) fn take_fetched(&mut self) {
        let known = self.decided_without_gap();
        let mut bytes = 0;
        while !self.halted
            && self.takes_decided()
            && let Some((index, (from, entry))) = self.fetching.waiting.pop_first()
        {
            let next = self.decided_without_gap().next();
            if index > next {
                self.fetching.waiting.insert(index, (from, entry));
                break;
            }
            if index == next {
                bytes = entry.batch.bytes().len();
                self.fetching.run_bytes += bytes;
                self.take_decided(from, index, entry);
            }
        }
        if self.decided_without_gap() > known {
            // Entries behind a gap are no progress: this follower asks again for those in it.
            self.fetching.moved(bytes, self.now_ms, self.election_timeout_ms());
            let caught_up = self.caught_up_since(known);
            if caught_up {
                self.fetching.from = self.leader;
            }
            if caught_up || self.fetching.has_whole_run(self.decided_without_gap()) {
                self.fetch_more();
            }
        }
    }

    /// Whether the entries above `known` have brought this replica as far as its leader is known to be. It has to say so
    /// at once: under load, the leader's log moves on while it waits for the rest of a short run.
    fn caught_up_since(&self, known: Sequence) -> bool {
        let taken = known.next()..=self.decided_without_gap();
        self.leader.is_some() && taken.contains(&self.following.leader_executed())
    }

    fn take_decided(&mut self, from: ReplicaId, index: Sequence, entry: Entry) {
        if let Some(version) = self.unconsented_switch(&entry) {
            self.halt(version.lacks_consent());
        } else if self.lacks_blocks() {
            self.hand_over(index, entry);
            self.deliver();
        } else if self.needs_comparison(&entry) {
            // The reply brings this entry again, and the last decided one before it.
            self.following.compared = true;
            self.send(To::One(from), Message::Fetch { after: self.decided.minus(1) });
        } else if self.log.position(self.decided).is_some_and(|last| entry.term < last.term) {
            self.reject(from, Reject::Protocol("its term is below that of the entry before"));
        } else {
            // A log holds no entry of a later term than its replica is in.
            self.adopt_term(entry.term);
            self.following.compared = true;
            self.replace_from(index, vec![entry]);
            self.decide(index);
        }
    }

    /// Whether nothing shows yet that this entry continues this replica's history and not another. DECIDED does not
    /// name the entry before it, but one of the same term as the last decided entry follows on that one (§5.3).
    fn needs_comparison(&self, next: &Entry) -> bool {
        !self.following.compared
            && self.decided > Sequence(0)
            && self.log.position(self.decided).is_some_and(|last| last.term != next.term)
    }

    /// Ends the fetching, since the leader's entries follow this log again. The largest that came now has so many
    /// bytes.
    pub(super) fn fetched_enough(&mut self, largest: Option<usize>) {
        self.fetching.last_bytes = largest.unwrap_or(self.fetching.last_bytes);
        if !self.lacks_blocks() {
            self.fetching.waiting.clear();
            self.fetching.stop();
        }
    }

    /// Whether the leader has executed entries that this replica lacks, and none of them came for an election timeout
    /// and the time that a slow link takes for one. The leader may lack these blocks itself, if it was sent a state.
    fn is_left_behind(&mut self) -> bool {
        let decided = self.decided_without_gap();
        if decided >= self.following.leader_executed() || decided != self.fetching.behind.0 {
            self.fetching.behind = (decided, self.now_ms);
        }
        let patience_ms = self.election_timeout_ms() + slow_link_ms(self.fetching.last_bytes);
        self.now_ms.saturating_sub(self.fetching.behind.1) >= patience_ms
    }

    /// Whether all other replicas were asked, and no entry came for long enough.
    fn nobody_has_blocks(&self) -> bool {
        let others = self.others().count();
        let waited_ms = self.now_ms.saturating_sub(self.fetching.awaited_ms);
        let patience_ms = NO_BLOCKS_TIMEOUTS * self.election_timeout_ms()
            + slow_link_ms(self.fetching.last_bytes);
        let asked_all = self.fetching.unanswered > 0 && self.fetching.turn >= others;
        others == 0 || (asked_all && waited_ms >= patience_ms)
    }

    /// The next replica to ask: the leader first, and then the others in turn. They are asked even if no replica leads:
    /// the one that lacks blocks may be the only one whose log lets it win an election.
    fn next_to_ask(&mut self) -> Option<ReplicaId> {
        let others = self.others().filter(|id| Some(*id) != self.leader);
        let all: Vec<ReplicaId> = self.leader.into_iter().chain(others).collect();
        self.fetching.turn += 1;
        all.get((self.fetching.turn - 1).checked_rem(all.len())?).copied()
    }

    fn fetch_more(&mut self) {
        let Some(from) = self.fetching.from else { return };
        let after = self.decided_without_gap();
        self.fetching.ask(after, self.now_ms);
        self.send(To::One(from), Message::Fetch { after });
    }

    /// Asks the leader again for the entries that came before its first heartbeat.
    pub(super) fn fetch_what_came_early(&mut self) {
        if std::mem::take(&mut self.fetching.came_early) && self.takes_decided() {
            self.fetch_from_leader();
        }
    }

    /// Starts anew with the leader, after a state was installed or none could be had: tells it which entries are
    /// missing now.
    pub(super) fn fetch_from_leader(&mut self) {
        self.fetching = EntryFetch {
            from: self.leader,
            awaited_ms: self.now_ms,
            response_time: self.fetching.response_time,
            ..EntryFetch::default()
        };
        self.fetch_more();
    }

    /// Pauses the timers while entries are arriving. Nobody lies here, so they are slow and not lost.
    pub(super) fn excuse_fetching(&mut self, step_ms: u64) {
        if self.downlink.is_busy() {
            let EntryFetch { awaited_ms, moved_ms, behind: (_, behind_ms), .. } =
                &mut self.fetching;
            for since_ms in [awaited_ms, moved_ms, behind_ms] {
                *since_ms += step_ms;
            }
        }
    }

    pub(super) fn tick_fetching(&mut self) {
        if !self.takes_decided() {
            return self.fetching.pause(self.now_ms);
        }
        let left_behind = self.is_left_behind() || self.lacks_blocks();
        if left_behind && self.nobody_has_blocks() {
            self.fetching.stop();
            return self.install_for_want_of_blocks();
        }
        if self.now_ms.saturating_sub(self.fetching.moved_ms)
            < self.fetching.patience_ms(self.election_timeout_ms())
        {
            return;
        }
        let unanswered = self.fetching.unanswered;
        if unanswered > 0 && unanswered.is_multiple_of(FETCHES_PER_REPLICA) {
            self.fetching.from = None;
            // A replica that is behind stays silent. Without a leader all may be but one, and the cluster waits until that is found.
            if self.leader.is_none() && self.fetching.turn < self.others().count() {
                self.fetching.unanswered = 0;
            }
        }
        if self.fetching.from.is_none() {
            if unanswered == 0 {
                self.fetching.awaited_ms = self.now_ms;
            }
            if !left_behind {
                return self.fetching.stop();
            }
            self.fetching.from = self.next_to_ask();
        }
        self.fetch_more();
    }
}
