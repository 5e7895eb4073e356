//! §5.3 and §5.4.2, the leader's part: what each follower is sent, and what is committed.
//!
//! A leader probes until it knows where a follower's log agrees with its own; then it sends entries as they come,
//! several APPENDs at a time. A follower that needs entries which the leader's log no longer has gets them from the
//! ledger (`fetching`).

use super::lost_entries::LogQuery;
use super::message::{Append, CheckpointDigest, Entry, Message, Position, change_of};
use super::read_index::Reads;
use super::rules::{bytes, sends_again, withholds_removal};
use super::transfer::Transfer;
use super::{Raft, Role};
use crate::engine::{After, Effect, Reject, To};
use crate::links::Links;
use crate::requests::Pace;
use conclave_protocol::in_flight::Payload;
use conclave_protocol::message::Batch;
use conclave_protocol::response_time::{ResponseTime, timeout_at_distance_ms};
use conclave_protocol::size::slow_link_ms;
use conclave_protocol::types::{ReplicaId, Sequence, Term};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Bytes of entries in one APPEND, unless a single one is larger.
pub(super) const APPEND_BYTES_MAX: usize = bytes(2 << 20);
/// Bytes of entries in flight to one follower: half of what a follower queues of one peer's frames.
const IN_FLIGHT_BYTES_MAX: usize = bytes(16 << 20);

/// The longest wait for an acknowledgement, milliseconds.
const PATIENCE_MAX_MS: u64 = 60_000;

/// A follower asks for decided entries itself. If it does not, the leader sends them again after this, milliseconds.
const SUPPLY_AGAIN_MS: u64 = 10_000;

/// How a follower is sent entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flow {
    /// One APPEND at a time, until one is accepted.
    Probing {
        /// Whether this APPEND is in flight.
        sent: bool,
    },
    /// Entries as they come.
    Replicating,
    /// Decided entries from the ledger.
    Fetching,
}

/// The state that a leader keeps for a follower.
pub(super) struct Follower {
    /// matchIndex of Figure 2: up to here the follower's log is durable and the same as the leader's.
    pub(super) matched: Sequence,
    /// nextIndex of Figure 2.
    next: Sequence,
    flow: Flow,
    /// APPENDs without an answer: their last index and their bytes.
    in_flight: VecDeque<(Sequence, usize)>,
    in_flight_bytes: usize,
    /// When the follower last sent anything in this term.
    pub(super) heard_ms: u64,
    /// When the leader made the newest heartbeat that the follower answered, on the clock of Ticks; 0 if there is none.
    pub(super) confirmed_ms: u64,
    /// Since when the leader waits for the follower's next answer.
    awaited_ms: u64,
    /// How long its acknowledgements take.
    response_time: ResponseTime,
    /// Up to here the follower knows the log to be decided, as it last reported. It falls if the follower restarts.
    pub(super) decided: Sequence,
    pub(super) query: LogQuery,
    /// The height of the newest list of replicas that the follower's disk holds.
    pub(super) list_stored: Sequence,
}

impl Follower {
    fn new(next: Sequence, now_ms: u64) -> Self {
        Self {
            matched: Sequence(0),
            next,
            flow: Flow::Probing { sent: false },
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            heard_ms: now_ms,
            confirmed_ms: 0,
            awaited_ms: now_ms,
            response_time: ResponseTime::default(),
            decided: Sequence(0),
            query: LogQuery::default(),
            list_stored: Sequence(0),
        }
    }

    /// How long the leader waits for an acknowledgement before it sends entries again: at least `least_ms`, and the
    /// time that a slow link takes for them.
    fn patience_ms(&self, least_ms: u64) -> u64 {
        let least_ms = least_ms + slow_link_ms(self.in_flight_bytes);
        self.response_time.timeout_ms(least_ms, 0, PATIENCE_MAX_MS)
    }

    /// Notes that the answer came for which the leader waited. It counts as no slower than `longest_ms`, after which
    /// the leader sends again to a follower that it hears: a longer wait was an outage, and says nothing of the link.
    fn answered(&mut self, now_ms: u64, longest_ms: u64) {
        self.response_time.record(now_ms.saturating_sub(self.awaited_ms).min(longest_ms));
        self.awaited_ms = now_ms;
    }

    /// Sends entries again from this one on, since none was acknowledged for `patience_ms`. The next wait is twice as
    /// long.
    fn send_again(&mut self, next: Sequence, patience_ms: u64) {
        self.response_time.record(patience_ms);
        self.probe(next);
    }

    /// Notes up to where the follower knows the log to be decided.
    fn reported(&mut self, decided: Sequence, now_ms: u64) {
        if self.flow == Flow::Fetching && decided > self.decided {
            self.answered(now_ms, SUPPLY_AGAIN_MS);
        }
        self.decided = decided;
    }

    /// Whether the follower is to be sent entries of a log that ends at `last`.
    fn wants(&self, last: Sequence) -> bool {
        match self.flow {
            Flow::Probing { sent } => !sent && self.matched < last,
            Flow::Replicating => self.next <= last && self.in_flight_bytes < IN_FLIGHT_BYTES_MAX,
            Flow::Fetching => false,
        }
    }

    fn sent(&mut self, through: Sequence, bytes: usize, now_ms: u64) {
        if self.in_flight.is_empty() {
            self.awaited_ms = now_ms;
        }
        match self.flow {
            Flow::Replicating => self.next = through.next(),
            Flow::Probing { .. } | Flow::Fetching => self.flow = Flow::Probing { sent: true },
        }
        self.in_flight.push_back((through, bytes));
        self.in_flight_bytes += bytes;
    }

    /// Notes that the follower's disk holds the log up to here. `again_ms` is the leader's shortest patience.
    fn appended(&mut self, through: Sequence, now_ms: u64, again_ms: u64) {
        if through > self.matched {
            self.matched = through;
            self.answered(now_ms, self.patience_ms(again_ms));
        }
        while let Some((last, bytes)) = self.in_flight.front().copied()
            && last <= through
        {
            self.in_flight_bytes -= bytes;
            self.in_flight.pop_front();
        }
        if matches!(self.flow, Flow::Probing { .. }) {
            self.flow = Flow::Replicating;
            self.next = self.matched.next();
        }
        self.next = self.next.max(self.matched.next());
    }

    /// Compares the logs again from this entry on. APPENDs that are in flight count as lost.
    fn probe(&mut self, next: Sequence) {
        self.next = next.max(self.matched.next());
        self.flow = Flow::Probing { sent: false };
        self.in_flight.clear();
        self.in_flight_bytes = 0;
    }
}

/// The state of a leader, "reinitialized after election" (Figure 2).
pub(super) struct Leadership {
    /// All peers, whether they vote or not.
    pub(super) followers: BTreeMap<ReplicaId, Follower>,
    /// The first entry of its term.
    pub(super) first: Sequence,
    /// When it was elected.
    pub(super) since_ms: u64,
    /// It hands over for the sake of a change no earlier than this.
    pub(super) hand_over_ms: u64,
    heartbeat_due_ms: u64,
    pub(super) pace: Pace,
    /// The undecided batches with requests that this leader has proposed: index, time and bytes.
    pub(super) proposed: VecDeque<(Sequence, u64, usize)>,
    pub(super) reads: Reads,
    pub(super) transfer: Option<Transfer>,
    /// Whether another replica was ever asked to take over in this term.
    pub(super) transferred: bool,
}

impl Leadership {
    /// The bytes that this leader has proposed, and that are not decided.
    pub(super) fn undecided_bytes(&self) -> usize {
        self.proposed.iter().map(|(.., bytes)| bytes).sum()
    }

    /// Adapts the pace to the batches that are decided now, up to this index.
    fn on_decided(&mut self, index: Sequence, now_ms: u64, timeout_ms: u64) {
        while let Some((_, proposed_ms, _)) = self.proposed.front().filter(|it| it.0 <= index) {
            self.pace.decided(*proposed_ms, now_ms, self.undecided_bytes(), timeout_ms);
            self.proposed.pop_front();
        }
    }

    /// Makes these replicas the followers of a log that ends at `last`.
    pub(super) fn set_followers(&mut self, ids: &BTreeSet<ReplicaId>, last: Sequence, now_ms: u64) {
        self.followers.retain(|id, _| ids.contains(id));
        for id in ids {
            self.followers.entry(*id).or_insert_with(|| Follower::new(last.next(), now_ms));
        }
    }

    /// The lowest entry that is due to any follower, and all followers to which it is due: they share one encoding.
    /// `withheld` is an entry and the follower that is not sent it yet.
    fn next_to_send(
        &self,
        last: Sequence,
        withheld: Option<(Sequence, ReplicaId)>,
    ) -> Option<(Sequence, Vec<ReplicaId>)> {
        let waiting = || {
            self.followers.iter().filter(|(id, follower)| {
                follower.wants(last)
                    && withheld
                        .is_none_or(|(index, leaver)| **id != leaver || follower.next < index)
            })
        };
        let next = waiting().map(|(_, follower)| follower.next).min()?;
        let same = waiting().filter(|(_, follower)| follower.next == next);
        Some((next, same.map(|(id, _)| *id).collect()))
    }
}

/// Shortens the entries of an APPEND so that a change travels alone. A follower that cannot decode what comes after a
/// switch still gets the switch.
fn isolate_change(entries: &mut Vec<Entry>) {
    if let Some(at) = entries.iter().position(|entry| change_of(&entry.batch).is_some()) {
        entries.truncate(at.max(1));
    }
}

impl Raft {
    /// §5.2, §8: the winner of an election begins its term with a blank entry, for only entries of its
    /// own term tell it what is committed.
    pub(super) fn lead(&mut self) {
        let (last, now_ms) = (self.log.last().index, self.now_ms);
        // §5.3: "the leader initializes all nextIndex values to the index just after the last one in
        // its log".
        let follower = |id| (id, Follower::new(last.next(), now_ms));
        let followers = self.others().map(follower).collect();
        self.leader = Some(self.id);
        let limits = &self.epochs.last().limits;
        self.role = Role::Leader(Box::new(Leadership {
            followers,
            first: last.next(),
            since_ms: now_ms,
            hand_over_ms: now_ms + self.election_timeout_ms(),
            heartbeat_due_ms: now_ms + self.heartbeat_ms(),
            pace: Pace::new(limits.batch_bytes_max, limits.in_flight_max),
            proposed: VecDeque::new(),
            reads: Reads::default(),
            transfer: None,
            transferred: false,
        }));
        self.take_over_requests();
        self.append_batch(Arc::new(Batch::new(self.wall, false, None, Vec::new())));
        self.propose();
    }

    pub(super) fn tick_leader(&mut self) {
        let timeout_ms = self.backed_off_timeout_ms();
        let (majority, now_ms) = (self.majority(), self.now_ms);
        let Role::Leader(leadership) = &self.role else { return };
        let heard_ms = self.reached_by(majority, now_ms, |follower| follower.heard_ms);
        let heartbeat_due = now_ms >= leadership.heartbeat_due_ms;
        // Thesis §6.2: a leader that reaches no majority would hold its clients up for nothing; so would one that
        // cannot execute, for instance because its disk hangs.
        let reaches_no_majority = now_ms.saturating_sub(heard_ms) >= timeout_ms;
        if reaches_no_majority {
            let last_heard = leadership.followers.iter().find(|(_, it)| it.heard_ms == heard_ms);
            self.false_alarms.suspect(last_heard.map(|(id, _)| *id));
        }
        if reaches_no_majority || (majority > 1 && self.stalled()) {
            self.become_follower();
            if reaches_no_majority {
                // The links failed and not the disks, so there is no slow vote that a longer wait would help.
                self.wait_no_longer_than_plain();
            }
            return;
        }
        if heartbeat_due {
            self.send_heartbeat();
        }
        self.tick_transfer();
    }

    /// §5.2: leaders send heartbeats "to all followers in order to maintain their authority".
    pub(super) fn send_heartbeat(&mut self) {
        let due_ms = self.now_ms + self.heartbeat_ms();
        let Role::Leader(leadership) = &mut self.role else { return };
        leadership.heartbeat_due_ms = due_ms;
        let round = leadership.reads.next_round(self.tick_ms.unwrap_or_default());
        let agreed = self.checkpoints.agreed();
        let message =
            Message::Heartbeat { term: self.term, executed: self.executed, round, agreed };
        self.send(To::Others, message);
    }

    /// Sends every follower the entries that it lacks, as many as may be in flight to it.
    pub(super) fn replicate(&mut self) {
        let after = After::Persists(self.term_written);
        let (term, executed, now_ms) = (self.term, self.executed, self.now_ms);
        let last = self.log.last().index;
        // A voter that holds its own removal does not stand for election, and refuses its vote to those that lack the
        // entry. If it alone had the entry, the others might find no majority.
        let removal = self.epochs.last_removal();
        let withheld = removal.filter(|(index, _)| *index > executed && withholds_removal());
        while let Role::Leader(leadership) = &mut self.role
            && let Some((next, ids)) = leadership.next_to_send(last, withheld)
        {
            let all = ids.len() == leadership.followers.len();
            let kept = self.log.entries(next, APPEND_BYTES_MAX);
            let followers = &mut leadership.followers;
            let Some((previous, mut entries)) = kept else {
                for to in ids {
                    let Some(follower) = followers.get_mut(&to) else { continue };
                    (follower.flow, follower.awaited_ms) = (Flow::Fetching, now_ms);
                    self.out.push(Effect::Supply { to, after: follower.decided });
                }
                continue;
            };
            isolate_change(&mut entries);
            let bytes = entries.iter().map(|entry| entry.batch.bytes().len()).sum();
            let through = previous.index.plus(entries.len() as u64);
            for id in &ids {
                if let Some(follower) = followers.get_mut(id) {
                    follower.sent(through, bytes, now_ms);
                }
            }
            let message = Message::Append(Append { term, previous, entries, executed });
            let to = if all { vec![To::Others] } else { ids.into_iter().map(To::One).collect() };
            let send = |to| Effect::Send { to, message: message.clone(), after };
            self.out.extend(to.into_iter().map(send));
        }
    }

    /// Whether a message of this term answers this replica as the leader of its current term.
    fn is_answer(&mut self, from: ReplicaId, term: Term) -> bool {
        self.adopt_term(term);
        let (now_ms, is_current) = (self.now_ms, self.is_reply_of_this_term(term));
        if let Role::Leader(leadership) = &mut self.role
            && let Some(follower) = leadership.followers.get_mut(&from)
            && is_current
        {
            follower.heard_ms = now_ms;
            return true;
        }
        false
    }

    /// The shortest wait for an acknowledgement before entries are sent again.
    fn send_again_ms(&self) -> u64 {
        2 * self.heartbeat_ms()
    }

    pub(super) fn follower_mut(&mut self, id: ReplicaId) -> Option<&mut Follower> {
        let Role::Leader(leadership) = &mut self.role else { return None };
        leadership.followers.get_mut(&id)
    }

    pub(super) fn on_appended(&mut self, from: ReplicaId, term: Term, through: Sequence) {
        if !self.is_answer(from, term) {
            return;
        }
        if through > self.log.last().index {
            return self.reject(from, Reject::Protocol("it holds more than it was sent"));
        }
        let (now_ms, again_ms) = (self.now_ms, self.send_again_ms());
        if let Some(follower) = self.follower_mut(from) {
            follower.appended(through, now_ms, again_ms);
        }
        self.count_matches();
        self.continue_transfer();
        self.propose();
    }

    /// §5.3: "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry", by
    /// a term at a time.
    pub(super) fn on_refused(
        &mut self,
        from: ReplicaId,
        term: Term,
        previous: Sequence,
        hint: Position,
        decided: Sequence,
    ) {
        if !self.is_answer(from, term) {
            return;
        }
        let possible = self.log.last_possible(hint).index.min(previous.minus(1));
        let lost = self.notices_lost_entries(from, previous, hint.index);
        let Some(follower) = self.follower_mut(from) else { return };
        follower.decided = decided;
        let expected = match follower.flow {
            Flow::Probing { .. } => previous.next() == follower.next,
            Flow::Replicating => true,
            Flow::Fetching => false,
        };
        if previous <= follower.matched {
            self.ask_for_log_end(from);
        } else if expected || lost {
            follower.probe(possible.next());
            self.replicate();
        }
    }

    /// Handles a follower's answer to a heartbeat. Entries that were sent a while ago and did not arrive are sent
    /// again.
    pub(super) fn on_alive(
        &mut self,
        from: ReplicaId,
        term: Term,
        round: u64,
        (received, decided): (Sequence, Sequence),
        checkpoint: Option<CheckpointDigest>,
    ) {
        if !self.is_answer(from, term) {
            return;
        }
        let (now_ms, again_ms) = (self.now_ms, self.send_again_ms());
        let (timeout_ms, last) = (self.election_timeout_ms(), self.log.last().index);
        let kept = self.log.entries(decided.next(), 0).is_some();
        let list_height = self.peers.list.height;
        let Some(follower) = self.follower_mut(from) else { return };
        let lacks_list = follower.list_stored < list_height;
        follower.reported(decided, now_ms);
        let patience_ms = follower.patience_ms(again_ms);
        let fetching_ms = if kept { patience_ms.max(timeout_ms) } else { SUPPLY_AGAIN_MS };
        let waited_ms = now_ms.saturating_sub(follower.awaited_ms);
        let reached = received.min(last).max(follower.matched).next();
        let has_all = follower.in_flight.back().is_some_and(|(sent, _)| received >= *sent);
        match follower.flow {
            Flow::Replicating if follower.in_flight.is_empty() => {}
            // The entries came, and only their acknowledgement is missing. The link is not to blame, so the next wait is
            // no longer than this one.
            Flow::Replicating | Flow::Probing { sent: true }
                if has_all && sends_again(waited_ms, patience_ms) =>
            {
                follower.probe(reached);
            }
            Flow::Replicating if sends_again(waited_ms, patience_ms) => {
                follower.send_again(reached, patience_ms);
            }
            Flow::Probing { sent: true } if sends_again(waited_ms, patience_ms) => {
                follower.send_again(follower.next.max(reached), patience_ms);
            }
            Flow::Fetching if waited_ms >= fetching_ms => follower.probe(decided.next()),
            Flow::Replicating | Flow::Probing { .. } | Flow::Fetching => {}
        }
        self.replicate();
        if lacks_list {
            self.send_list(To::One(from));
        }
        if received == Sequence(0) {
            self.compare_idle_follower(from);
        }
        self.read_heard(from, round);
        if let Some(checkpoint) = checkpoint {
            self.compare_checkpoint(from, checkpoint);
        }
    }

    /// Starts the wait for a follower's reply again while its next entry is still on the connection: it is slow, not lost.
    pub(super) fn await_slow_entries(&mut self, links: &dyn Links) {
        let Role::Leader(leadership) = &mut self.role else { return };
        for (id, follower) in &mut leadership.followers {
            let Some((index, _)) = follower.in_flight.front() else { continue };
            if self
                .log
                .batch(*index)
                .is_some_and(|it| links.is_in_flight(*id, &Payload::batch(*index, it)))
            {
                follower.awaited_ms = self.now_ms;
            }
        }
    }

    /// Sends entries again after a connection was established, since those in flight may be lost.
    pub(super) fn resume_follower(&mut self, peer: ReplicaId) {
        if let Some(follower) = self.follower_mut(peer) {
            let known = follower.matched > Sequence(0);
            follower.probe(if known { follower.matched.next() } else { follower.next });
            self.replicate();
        }
    }

    /// Notes that a follower which fetches entries has the decided log up to `after`, and returns whether the leader
    /// sends it APPENDs again. A follower whose log reaches further than that lacks blocks in its ledger, which no
    /// APPEND brings.
    pub(super) fn follower_fetched(&mut self, from: ReplicaId, after: Sequence) -> bool {
        let kept = self.log.entries(after.next(), 0).is_some();
        let now_ms = self.now_ms;
        let Some(follower) = self.follower_mut(from) else { return false };
        follower.decided = after;
        let follows = kept && after >= follower.matched;
        if follows && !follower.in_flight.is_empty() {
            // The entries are in flight already. If they are lost, an answer to a heartbeat will show it.
            return true;
        }
        follower.awaited_ms = now_ms;
        if follows {
            follower.probe(after.next());
            self.replicate();
        }
        follows
    }

    /// Lets the execution of entries of earlier terms wait until the entry at `index` is durable here. They are
    /// committed only because a majority holds that one (§5.4.2), and this leader counts as one of them. If it lost the
    /// entry in a power failure, a replica without the earlier ones could win the next election. An entry of this term
    /// waits for its own copy in any case.
    fn await_own_copy(&mut self, index: Sequence) {
        let next = self.log.position(self.delivered.next());
        if next.is_none_or(|next| next.term < self.term) {
            self.delivered_written = self.delivered_written.max(self.log.written(index));
        }
    }

    /// The highest value that so many voters have reached, of which this leader's is `own`; the default if this replica
    /// does not lead.
    pub(super) fn reached_by<T: Copy + Default + Ord>(
        &self,
        voters: usize,
        own: T,
        value: impl Fn(&Follower) -> T,
    ) -> T {
        let Role::Leader(leadership) = &self.role else { return T::default() };
        let all = leadership.followers.iter().map(|(id, follower)| (*id, value(follower)));
        let counted = all.chain([(self.id, own)]).filter(|(id, _)| self.counts(*id));
        let mut values: Vec<T> = counted.map(|(_, value)| value).collect();
        values.sort_unstable();
        values.len().checked_sub(voters).map_or_else(T::default, |place| values[place])
    }

    /// §5.3: an entry is committed once the leader "has replicated it on a majority of the servers";
    /// §5.4.2: "Only log entries from the leader's current term are committed by counting replicas".
    pub(super) fn count_matches(&mut self) {
        let last = self.log.last().index;
        let index = self.reached_by(self.copies_needed(), last, |follower| follower.matched);
        if index > self.decided && self.is_committed_by_counting(index) {
            let timeout_ms = timeout_at_distance_ms(
                self.epochs.last().limits.view_change_timeout_ms,
                self.distance_ms(),
            );
            if let Role::Leader(leadership) = &mut self.role {
                leadership.on_decided(index, self.now_ms, timeout_ms);
            }
            self.await_own_copy(index);
            self.decide(index);
            self.start_reading();
        }
    }
}
