//! The client's side of direct reads: those for which the word of one correct replica is enough.
//!
//! A [`DirectReader`] has no clock and no socket. It sends each read as a [`Question`] of its own.
//!
//! | replicas     | read                   | goes to              | is accepted from                 |
//! |--------------|------------------------|----------------------|----------------------------------|
//! | do not lie   | linearizable, or lease | the leader (Raft §8) | that replica                     |
//! | do not lie   | stale                  | each replica in turn | that replica                     |
//! | may lie      | stale                  | all voters           | f+1 voters that found the same   |
//!
//! Where replicas may lie, a linearizable read is the job of a [`quorum_reader`](super::quorum_reader).
//!
//! A read changes nothing, so if no reply comes, the reader simply asks again. It hands a read back to be ordered if
//! it cannot connect to the leader.

#[cfg(test)]
mod tests;

use super::client_session::ResendInterval;
use super::read_tally::{Position, Tally, Vote};
use super::read_voters::{Reach, ReadVoters};
use conclave_crypto::{mistake, reached};
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::read_batch::ReadResult;
use conclave_protocol::frames::read_wire::{Consistency, Question, ReadAnswer};
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::types::ReplicaId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The tokens of a reader's questions. Others are left to the caller.
pub const TOKENS: Range<u64> = 1 << 61..1 << 62;

/// The pause before a read is sent again, if the replicas could not serve it or found different results.
const RETRY_MS: u64 = 20;

/// An action that the caller of a [`DirectReader`] carries out. `T` identifies a read.
#[derive(Debug, PartialEq, Eq)]
pub enum DirectEvent<T> {
    /// Send this question to this replica.
    Ask(ReplicaId, Question),
    /// The read has this result. A liar can make its height and time look older than they are, but never newer.
    Done(T, State),
    /// The read has to be ordered.
    Order(T),
    /// A replica that is trusted says that the transaction would change something.
    NotReadOnly(T),
    /// No result came before the read's deadline.
    TimedOut(T),
}

/// A client's direct reads. After some calls, the caller calls [`Self::flush`] and carries out what [`Self::poll`]
/// returns.
///
/// Memory: for each read, its transaction and at most one result of each voter. The caller limits the reads.
pub struct DirectReader<T> {
    voters: ReadVoters,
    /// The voters that are connected.
    connections: BTreeMap<ReplicaId, Connection>,
    /// The reads that have not ended, by their tokens.
    reads: BTreeMap<u64, DirectReadInFlight<T>>,
    /// The `due_ms` and the token of each read.
    due: BTreeSet<(u64, u64)>,
    /// The tokens of the reads that leave with the next flush.
    gathered: BTreeSet<u64>,
    /// The leader, as far as the last reply showed it.
    leader: Option<ReplicaId>,
    /// The leader that other replicas name although it is not connected, and since when they do.
    unreachable_leader: Option<(ReplicaId, u64)>,
    interval: ResendInterval,
    /// Makes the replicas take turns at reads that do not go to a known leader.
    turn: usize,
    events: VecDeque<DirectEvent<T>>,
}

struct Connection {
    /// When a long transfer last made progress.
    transfer_ms: Option<u64>,
}

struct DirectReadInFlight<T> {
    caller: T,
    consistency: Consistency,
    operations: Vec<u8>,
    deadline_ms: u64,
    /// The replicas that were asked last and have not refused.
    asked: Vec<ReplicaId>,
    tally: Tally<Position>,
    /// How often the read was sent again because a reply did not come.
    resends: u32,
    /// When it was last sent before the first of those resends.
    since_ms: u64,
    /// When it is sent again or, at its deadline, given up.
    due_ms: u64,
}

impl<T> DirectReader<T> {
    /// A reader that is connected to none of these voters yet. A client that trusts an observer passes it as the only
    /// member.
    #[must_use]
    pub fn new(members: Arc<MemberKeys>, view_change_timeout_ms: u64) -> Self {
        Self {
            voters: ReadVoters::new(members, view_change_timeout_ms, 0, TOKENS.start),
            connections: BTreeMap::new(),
            reads: BTreeMap::new(),
            due: BTreeSet::new(),
            gathered: BTreeSet::new(),
            leader: None,
            unreachable_leader: None,
            interval: ResendInterval::new(view_change_timeout_ms),
            turn: 0,
            events: VecDeque::new(),
        }
    }

    /// The number of reads that have not ended.
    #[must_use]
    pub fn held(&self) -> usize {
        self.reads.len()
    }

    /// The leader, as far as the replies to reads have shown it.
    #[must_use]
    pub fn leader(&self) -> Option<ReplicaId> {
        self.leader
    }

    /// Takes a new view-change timeout, from which all waits follow.
    pub(crate) fn set_timeout(&mut self, view_change_timeout_ms: u64) {
        if self.voters.view_change_timeout_ms != view_change_timeout_ms {
            self.voters.view_change_timeout_ms = view_change_timeout_ms;
            self.interval = ResendInterval::new(view_change_timeout_ms);
        }
    }

    /// Takes the newest voters. If they are others, none of them counts as connected, and all reads start again: a
    /// liar that has left and one that has joined would be f+1.
    pub fn set_members(&mut self, members: &Arc<MemberKeys>) {
        if members.digest() == self.voters.members().digest() {
            return;
        }
        self.voters.set_members(Arc::clone(members));
        self.connections.clear();
        (self.leader, self.unreachable_leader) = (None, None);
        for (token, read) in &mut self.reads {
            (read.asked, read.tally) = (Vec::new(), Tally::default());
            self.gathered.insert(*token);
        }
    }

    /// Notes whether a voter is connected.
    pub(crate) fn set_connection(&mut self, voter: ReplicaId, is_connected: bool) {
        let reach = if is_connected { Reach::Ready } else { Reach::Unavailable };
        if self.connections.contains_key(&voter) == is_connected
            || self.voters.set_reach(voter, reach).is_none()
        {
            return;
        }
        let needed = self.needed();
        if is_connected {
            self.connections.insert(voter, Connection { transfer_ms: None });
            self.gather(|read| read.asked.len() < needed);
        } else {
            self.connections.remove(&voter);
            self.leader.take_if(|leader| *leader == voter);
            self.gather(|read| needed == 1 && read.asked.contains(&voter));
        }
    }

    /// Takes a transaction that changes nothing, which leaves with the next [`Self::flush`]. It ends at `deadline_ms` at
    /// the latest.
    ///
    /// # Panics
    /// If replicas may lie and the read is not stale: f+1 equal replies do not show that a result is current.
    pub fn read(
        &mut self,
        caller: T,
        operations: Vec<u8>,
        consistency: Consistency,
        deadline_ms: u64,
    ) {
        let may_lie = self.voters.members().faults().replicas_may_lie();
        assert!(consistency == Consistency::Stale || !may_lie, "this read needs a quorum");
        let read = DirectReadInFlight {
            caller,
            consistency,
            operations,
            deadline_ms,
            asked: Vec::new(),
            tally: Tally::default(),
            resends: 0,
            since_ms: 0,
            due_ms: deadline_ms,
        };
        let token = self.voters.take_tokens(1);
        self.reads.insert(token, read);
        self.due.insert((deadline_ms, token));
        self.gathered.insert(token);
    }

    /// Sends the reads that are new or have to be sent again. `primary` is the caller's guess at the leader, which
    /// counts while no read has shown one.
    pub fn flush(&mut self, primary: Option<ReplicaId>, now_ms: u64) {
        while let Some(token) = self.gathered.pop_first() {
            self.ask(token, self.leader.or(primary), now_ms);
        }
    }

    /// Handles a reply of this authenticated replica.
    pub fn on_answer(
        &mut self,
        from: ReplicaId,
        ReadAnswer { token, found }: ReadAnswer,
        now_ms: u64,
    ) {
        let (is_trusted, is_voter) =
            (self.needed() == 1, self.voters.members().key(from).is_some());
        let Some(read) = self.reads.get_mut(&token).filter(|_| is_voter) else { return };
        match found {
            // A result is just as good if its replica was asked before the present one.
            ReadOutcome::State(state) if is_trusted => {
                if read.consistency != Consistency::Stale {
                    (self.leader, self.unreachable_leader) = (Some(from), None);
                }
                self.succeed(token, state, now_ms);
            }
            _ if !read.asked.contains(&from) => {}
            ReadOutcome::Elsewhere { leader } if is_trusted => {
                read.asked.clear();
                if mistake!("read-sent-on-as-stale") {
                    read.consistency = Consistency::Stale;
                }
                self.on_referral(token, leader, now_ms);
            }
            ReadOutcome::NotReadOnly if is_trusted => self.end(token, DirectEvent::NotReadOnly),
            ReadOutcome::State(State { height, timestamp, answer }) => {
                let result = ReadResult::Whole(answer);
                read.tally.add(Vote::new(from, (height, timestamp), Some(result)));
                self.review(token, now_ms);
            }
            // One replica alone cannot end a read: it may lie.
            ReadOutcome::Elsewhere { .. } | ReadOutcome::NotReadOnly => {
                read.asked.retain(|asked| *asked != from);
                read.tally.remove(from);
                self.review(token, now_ms);
            }
        }
    }

    /// Notes that the connection to this voter carried a long transfer at this time. A result may be part of it or wait
    /// behind it.
    pub fn on_long_transfer(&mut self, voter: ReplicaId, at_ms: u64) {
        if let Some(connection) = self.connections.get_mut(&voter) {
            connection.transfer_ms = Some(at_ms);
        }
    }

    /// When [`Self::on_tick`] has something to do.
    #[must_use]
    pub fn next_tick_ms(&self) -> Option<u64> {
        self.due.first().map(|(due_ms, _)| *due_ms)
    }

    /// Ends the reads that cannot succeed, and has the next [`Self::flush`] send those again that are due.
    pub fn on_tick(&mut self, now_ms: u64) {
        let due = self.due.range(..=(now_ms, u64::MAX)).map(|(_, token)| *token);
        for token in due.collect::<Vec<_>>() {
            let Some(read) = self.reads.get(&token) else { continue };
            if read.deadline_ms <= now_ms {
                self.end(token, DirectEvent::TimedOut);
            } else if let Some(later_ms) = self.transferred_by_ms(read).filter(|at| *at > now_ms) {
                self.set_due(token, later_ms);
            } else {
                self.gathered.insert(token);
            }
        }
    }

    /// Ends all reads, and returns their callers.
    pub(crate) fn take_callers(&mut self) -> Vec<T> {
        self.due.clear();
        self.gathered.clear();
        std::mem::take(&mut self.reads).into_values().map(|read| read.caller).collect()
    }

    /// Returns the next action.
    pub fn poll(&mut self) -> Option<DirectEvent<T>> {
        self.events.pop_front()
    }

    /// The number of replicas that include a correct one.
    fn needed(&self) -> usize {
        if mistake!("stale-read-of-one-replica") {
            return 1;
        }
        self.voters.members().sizes().f_plus_one()
    }

    fn gather(&mut self, is_affected: impl Fn(&DirectReadInFlight<T>) -> bool) {
        let affected = self.reads.iter().filter(|(_, read)| is_affected(read));
        self.gathered.extend(affected.map(|(token, _)| *token));
    }

    /// Sends a read to the replicas that may serve it. If none is connected, the read waits for the next connection.
    fn ask(&mut self, token: u64, leader: Option<ReplicaId>, now_ms: u64) {
        let asked = self.whom_to_ask(token, leader);
        let Some(read) = self.reads.get_mut(&token) else { return };
        for voter in &asked {
            let consistency = read.consistency;
            let question = Question { token, consistency, operations: read.operations.clone() };
            self.events.push_back(DirectEvent::Ask(*voter, question));
        }
        if read.due_ms <= now_ms && read.awaits_replies() {
            read.resends = read.resends.saturating_add(1);
        }
        if read.resends == 0 {
            read.since_ms = now_ms;
        }
        (read.asked, read.tally) = (asked, Tally::default());
        let due_ms = now_ms.saturating_add(self.interval.after_ms(read.resends));
        self.set_due(token, due_ms);
    }

    fn whom_to_ask(&mut self, token: u64, leader: Option<ReplicaId>) -> Vec<ReplicaId> {
        let mut ready: Vec<ReplicaId> = self.voters.ready().collect();
        let Some(read) = self.reads.get(&token) else { return Vec::new() };
        if self.needed() > 1 || ready.is_empty() {
            return ready;
        }
        // The replica that was asked last did not reply, so another one is asked if there is one.
        if ready.len() > 1 {
            ready.retain(|id| !read.asked.contains(id));
        }
        let leader =
            leader.filter(|id| read.consistency != Consistency::Stale && ready.contains(id));
        vec![leader.unwrap_or_else(|| {
            self.turn = self.turn.wrapping_add(1);
            ready[self.turn % ready.len()]
        })]
    }

    /// Sends a read on to the leader that a replica names. If this client cannot connect to that leader, the read has
    /// to be ordered, because replicas forward only requests that are ordered.
    fn on_referral(&mut self, token: u64, leader: Option<ReplicaId>, now_ms: u64) {
        self.leader = leader.filter(|leader| self.voters.ready().any(|id| id == *leader));
        if self.leader.is_some() {
            reached!("a read is referred to the leader");
            self.unreachable_leader = None;
            self.gathered.insert(token);
            return;
        }
        let before = self.unreachable_leader.filter(|(id, _)| Some(*id) == leader);
        self.unreachable_leader = before.or_else(|| Some((leader?, now_ms)));
        // A leader that crashed is named until another one is elected.
        let election_ms = self.voters.view_change_timeout_ms / 2;
        if before.is_some_and(|(_, since_ms)| now_ms.saturating_sub(since_ms) >= election_ms) {
            reached!("a read is ordered because the leader is out of reach");
            self.end(token, DirectEvent::Order);
        } else {
            self.set_due(token, now_ms + RETRY_MS);
        }
    }

    /// Ends a read as soon as f+1 voters have found the same.
    fn review(&mut self, token: u64, now_ms: u64) {
        let (needed, f) = (self.needed(), self.false_heights_max());
        let Some(read) = self.reads.get_mut(&token) else { return };
        if let Some((state, _)) = read.tally.take_agreed(needed, f, self.voters.members().own()) {
            reached!("f+1 voters agree on a stale read");
            self.succeed(token, state, now_ms);
        } else if !read.awaits_replies() {
            // The voters replied from different heights, and a write between those heights changed the result.
            self.set_due(token, now_ms + RETRY_MS);
        }
    }

    /// How many of the voters that agree on a result may lie about its height.
    fn false_heights_max(&self) -> usize {
        if mistake!("stale-read-height-of-one-replica") {
            return 0;
        }
        self.needed() - 1
    }

    /// Until when a read is not sent again because its replies may be part of long transfers: another reply would only
    /// queue behind the first one. While other reads are in flight that time is limited, because the transfers may be
    /// replies to those, and the reply to this one may be lost.
    fn transferred_by_ms(&self, read: &DirectReadInFlight<T>) -> Option<u64> {
        if !read.awaits_replies() {
            return None;
        }
        let transfer_ms = |id| self.connections.get(id)?.transfer_ms;
        let mut transfers: Vec<u64> = read.asked.iter().filter_map(transfer_ms).collect();
        transfers.sort_unstable_by_key(|at_ms| Reverse(*at_ms));
        let replied_ms =
            transfers.get(self.needed() - 1)?.saturating_add(self.interval.after_ms(read.resends));
        let latest_ms = read.since_ms.saturating_add(self.interval.during_transfers_ms());
        Some(if self.reads.len() == 1 { replied_ms } else { replied_ms.min(latest_ms) })
    }

    fn set_due(&mut self, token: u64, due_ms: u64) {
        let Some(read) = self.reads.get_mut(&token) else { return };
        self.due.remove(&(read.due_ms, token));
        read.due_ms = due_ms.min(read.deadline_ms);
        self.due.insert((read.due_ms, token));
    }

    fn succeed(&mut self, token: u64, state: State, now_ms: u64) {
        let Some(read) = self.reads.get(&token) else { return };
        self.interval.measured(now_ms.saturating_sub(read.since_ms), read.resends > 0);
        self.end(token, |caller| DirectEvent::Done(caller, state));
    }

    fn end(&mut self, token: u64, event: impl FnOnce(T) -> DirectEvent<T>) {
        let Some(read) = self.reads.remove(&token) else { return };
        self.due.remove(&(read.due_ms, token));
        self.gathered.remove(&token);
        self.events.push_back(event(read.caller));
    }
}

impl<T> DirectReadInFlight<T> {
    fn awaits_replies(&self) -> bool {
        self.tally.len() < self.asked.len()
    }
}
