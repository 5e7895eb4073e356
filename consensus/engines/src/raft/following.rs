//! §5.3, the follower's part: taking over the leader's log.
//!
//! Frames between two replicas can overtake each other. So an APPEND that begins beyond the end of the log waits a
//! moment for the one before it: refusing it would make the leader compare the logs again.
//!
//! APPENDs also wait while the log fills the memory and the ledger lags behind. They are not dropped, because the leader assumes
//! that unanswered entries are still crossing a slow link, and would be slow to resend them.

use super::Raft;
use super::message::{Append, CheckpointDigest, Entry, Message, Position};
use super::rules::{known_entries, verified};
use crate::engine::{Reject, To};
use crate::requests::FORWARD_ITEMS_MAX;
use conclave_crypto::mistake;
use conclave_protocol::types::{ReplicaId, Sequence, Term};
use std::collections::BTreeMap;

/// An early APPEND waits this long, milliseconds.
const EARLY_MS: u64 = 30;
/// The most APPENDs that wait. The leader sends again what is dropped beyond them.
const WAITING_MAX: usize = 64;

/// The state that a follower keeps about the leader of its term.
#[derive(Default)]
pub(super) struct Following {
    /// Up to here the log is the same as the leader's; `None` until an APPEND of this term was accepted.
    received: Option<Sequence>,
    /// Whether the decided entries were compared with another replica's in this term, or that was tried.
    pub(super) compared: bool,
    /// The leader executed the log up to here.
    executed: Sequence,
    /// Whether a connection was established and no heartbeat came since. A heartbeat tells of the newest checkpoint
    /// that a majority holds.
    awaits_heartbeat: bool,
    /// APPENDs that overtook the one before them or came while the log was full, by the index of the entry that they
    /// follow.
    waiting: BTreeMap<Sequence, Append>,
    waiting_since_ms: u64,
}

impl Following {
    pub(super) fn start_term(&mut self) {
        if !mistake!("raft-match-outlasts-term") {
            self.received = None;
        }
        self.compared = false;
        self.waiting.clear();
    }

    pub(super) fn expect_heartbeat(&mut self) {
        self.awaits_heartbeat = true;
    }

    /// Whether the log was found to continue the leader's in this term.
    pub(super) fn has_matched(&self) -> bool {
        self.received.is_some()
    }

    pub(super) fn leader_executed(&self) -> Sequence {
        self.executed
    }
}

/// Whether a message can be one of a correct replica.
pub(super) fn check(message: &Message) -> Result<(), Reject> {
    if let Message::Append(append) = message {
        check_terms(append)?;
    }
    if let Message::Forward(requests) = message
        && requests.len() > FORWARD_ITEMS_MAX
    {
        return Err(Reject::Cap("forwarded requests"));
    }
    if let Message::Decided { entry, .. } = message
        && entry.term == Term(u64::MAX)
    {
        return Err(Reject::Protocol("a decided entry without its term"));
    }
    Ok(())
}

/// Whether the terms of an APPEND can be those of a log.
pub(super) fn check_terms(Append { term, previous, entries, .. }: &Append) -> Result<(), Reject> {
    let terms = std::iter::once(previous.term).chain(entries.iter().map(|entry| entry.term));
    terms.chain([*term]).is_sorted().then_some(()).ok_or(Reject::Protocol("terms fall in a log"))
}

impl Raft {
    /// Follows the sender as the leader of `term`, and returns whether to accept its message. §5.2: "If the leader's
    /// term is at least as large as the candidate's current term, then the candidate recognizes the leader as
    /// legitimate".
    fn accept_leader(&mut self, from: ReplicaId, term: Term) -> bool {
        if self.refuses_earlier_term(from, term) {
            return false;
        }
        self.adopt_term(term);
        if self.leader.is_some_and(|leader| leader != from) {
            self.reject(from, Reject::Protocol("a second leader in one term"));
            return false;
        }
        self.become_follower();
        self.no_votes_before_ms = self.now_ms + self.election_timeout_ms();
        self.restart_election_timer();
        if self.leader.is_none() {
            self.leader = Some(from);
            // The leader is asked next for missing entries. A replica that was asked before may be down.
            self.fetching.stop();
            self.forward_all(from);
        }
        true
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: ReplicaId,
        term: Term,
        executed: Sequence,
        round: u64,
        agreed: Option<CheckpointDigest>,
    ) {
        if !self.accept_leader(from, term) {
            return;
        }
        self.learn_decided(executed);
        let received = self.following.received.unwrap_or_default();
        let (decided, checkpoint) = (self.decided_without_gap(), self.checkpoints.newest());
        let alive = Message::Alive { term, round, received, decided, checkpoint };
        self.send(To::One(from), alive);
        if let Some(agreed) = agreed {
            self.compare_agreed(agreed);
            self.consider_install(agreed.0);
        }
        self.following.awaits_heartbeat = false;
        self.deliver();
        self.fetch_what_came_early();
    }

    /// Whether an empty ledger gets no blocks yet, because the leader's next heartbeat may name a state to start from.
    /// The ledger does not wait for it once the leader is given up.
    pub(super) fn awaits_heartbeat(&self) -> bool {
        self.following.awaits_heartbeat
            && self.delivered == Sequence(0)
            && self.now_ms < self.election_due_ms
            && self.leader.is_some_and(|leader| leader != self.id)
    }

    pub(super) fn on_append(&mut self, from: ReplicaId, append: Append) {
        if !self.accept_leader(from, append.term) {
            return;
        }
        let is_full = self.has_enough_to_execute();
        let is_early =
            append.previous.index > self.log.last().index && self.following.received.is_some();
        let has_room = self.following.waiting.len() < WAITING_MAX;
        if has_room && (is_full || is_early) {
            if self.following.waiting.is_empty() {
                self.following.waiting_since_ms = self.now_ms;
            }
            self.following.waiting.insert(append.previous.index, append);
        } else if !is_full {
            self.take_entries(from, append);
            self.take_waiting();
        }
    }

    /// Takes the APPENDs that waited and now follow on the log, as long as it has room.
    pub(super) fn take_waiting(&mut self) {
        while !self.halted
            && !self.has_enough_to_execute()
            && let Some(leader) = self.leader
            && let Some(first) = self.following.waiting.first_entry()
            && *first.key() <= self.log.last().index
        {
            let append = first.remove();
            self.following.waiting_since_ms = self.now_ms;
            self.take_entries(leader, append);
        }
    }

    /// Tells the leader what is missing if an early APPEND still waits for the one before it.
    pub(super) fn tick_following(&mut self) {
        self.deliver();
        let waited_ms = self.now_ms.saturating_sub(self.following.waiting_since_ms);
        if waited_ms >= EARLY_MS
            && !self.has_enough_to_execute()
            && let Some((_, append)) = self.following.waiting.pop_first()
            && let Some(leader) = self.leader
        {
            self.following.waiting.clear();
            self.refuse(leader, append.previous);
        }
    }

    /// §5.3: "the AppendEntries consistency check".
    fn take_entries(&mut self, from: ReplicaId, append: Append) {
        if !self.accepts_history(from, &append) || !self.consents_to(&append) {
            return;
        }
        let Append { mut previous, mut entries, executed, .. } = append;
        let end = previous.index.plus(entries.len() as u64);
        // Decided entries are the same in the log of every later leader (§5.4), and this log may have dropped them.
        if previous.index < self.decided {
            let known = usize::try_from(self.decided.0 - previous.index.0).unwrap_or(usize::MAX);
            entries.drain(..known.min(entries.len()));
            previous = self.log.position(self.decided).unwrap_or(previous);
        }
        if !self.follows_on(previous) {
            return self.refuse(from, previous);
        }
        if entries.first().is_some_and(|entry| entry.term < previous.term) {
            return self.reject(from, Reject::Protocol("it replaces decided entries"));
        }
        self.following.compared = true;
        let largest = entries.iter().map(|entry| entry.batch.bytes().len()).max();
        self.replace_from(previous.index.next(), entries);
        self.fetched_enough(largest);
        let end = end.max(previous.index);
        self.following.received = self.following.received.max(Some(end));
        let written = self.durable_after(end);
        self.send_after(
            To::One(from),
            Message::Appended { term: self.term, through: end },
            written,
        );
        self.learn_decided(executed);
    }

    /// §5.3: "If an existing entry conflicts with a new one (same index but different terms), delete the existing entry
    /// and all that follow it". Entries that are known already change nothing: a repeated APPEND must not remove the
    /// entries that came after it.
    pub(super) fn replace_from(&mut self, first: Sequence, mut entries: Vec<Entry>) {
        let known = (first.0..).map(Sequence).zip(&entries);
        let known = known
            .take_while(|(index, it)| self.log.holds(Position { term: it.term, index: *index }))
            .count();
        let known = known_entries(known);
        entries.drain(..known);
        if !entries.is_empty() {
            self.truncate(first.plus(known as u64));
            self.append(entries);
        }
    }

    fn refuse(&mut self, from: ReplicaId, previous: Position) {
        let hint = self.log.last_possible(previous);
        let decided = self.decided_without_gap();
        let (term, previous) = (self.term, previous.index);
        self.send(To::One(from), Message::Refused { term, previous, hint, decided });
    }

    /// §5.3: "set commitIndex = min(leaderCommit, index of last new entry)": entries above may be another leader's.
    fn learn_decided(&mut self, executed: Sequence) {
        self.following.executed = self.following.executed.max(executed);
        let received = self.following.received.unwrap_or_default();
        let decided = executed.min(verified(received, self.log.last().index));
        if decided > self.decided {
            self.decide(decided);
        }
    }
}
