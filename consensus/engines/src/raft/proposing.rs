//! Turns requests into entries of the log, and hands decided batches to the ledger.

use super::message::{Entry, Message, change_of};
use super::rules::bytes;
use super::{Raft, Role};
use crate::early_checkpoints::idle_mark_pause_ms;
use crate::engine::{After, Effect, Reject, To};
use crate::requests::{self, Offered, Origin};
use conclave_protocol::decision::Committed;
use conclave_protocol::message::{Batch, SignedRequest};
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use std::sync::Arc;

/// The most batches that the ledger was given and has not executed yet.
pub(super) const UNEXECUTED_MAX: u64 = 64;
/// The ledger executes no more windows of the genesis than this beyond its newest durable checkpoint.
pub(super) const CHECKPOINTS_BEHIND_MAX: u64 = 4;
/// Bytes of batches that are kept after they were executed, for followers a little behind.
pub(super) const KEPT_BYTES_MAX: usize = bytes(16 << 20);
/// Bytes of batches in memory beyond which a replica takes in no more before it has executed some.
const LOG_BYTES_MAX: usize = bytes(128 << 20);

impl Raft {
    /// Takes requests from clients of this replica. §8: "Clients of Raft send all of their requests to the leader";
    /// here a follower forwards those that it gets.
    pub(super) fn on_requests(&mut self, requests: Vec<Arc<SignedRequest>>) {
        let mut forwarded = Vec::new();
        for request in requests {
            let offered = self.queue.offer(Arc::clone(&request), Origin::Direct, self.now_ms);
            forwarded.extend(self.forwards(request, offered));
        }
        self.forward_to_leader(forwarded);
        self.propose();
    }

    /// Takes a request that its client sent again, and to which the ledger has no answer.
    pub(super) fn on_unanswered(&mut self, request: Arc<SignedRequest>, executed: Sequence) {
        let offered = self.queue.offer_unanswered(Arc::clone(&request), executed, self.now_ms);
        let forwarded = self.forwards(request, offered).into_iter().collect();
        self.forward_to_leader(forwarded);
        self.propose();
    }

    /// Returns the request if it is to be sent to the leader now.
    fn forwards(
        &mut self,
        request: Arc<SignedRequest>,
        offered: Offered,
    ) -> Option<Arc<SignedRequest>> {
        let follows = self.leader.is_some_and(|leader| leader != self.id);
        let pause_ms = requests::FORWARD_AGAIN_MS + self.queue.slow_link_ms();
        (follows && self.queue.forwards(&request, offered, self.now_ms, pause_ms))
            .then_some(request)
    }

    fn forward_to_leader(&mut self, requests: Vec<Arc<SignedRequest>>) {
        if let Some(leader) = self.leader {
            self.forward(leader, requests);
        }
    }

    /// Sends the leader the small pending requests of this replica's clients.
    pub(super) fn forward_all(&mut self, leader: ReplicaId) {
        let requests = self.queue.due_to_forward(self.now_ms);
        self.forward(leader, requests);
    }

    /// Forwards requests again that the leader has not committed for two election timeouts, so that clients need not
    /// notice: a FORWARD may be lost, or refused because the leader's queue is full. Large requests wait for one
    /// election timeout before they are forwarded at all. Over a slow link the first one may
    /// still be in flight, so the pause grows with the bytes and doubles with each repetition. A follower that lacks
    /// entries which its leader has executed forwards nothing again: it cannot tell which requests were committed, and
    /// the leader would commit them once more.
    pub(super) fn tick_forwarding(&mut self) {
        let pause_ms = 2 * self.election_timeout_ms() + self.queue.slow_link_ms();
        if let Some(leader) = self.leader
            && self.decided >= self.following.leader_executed()
        {
            if let Some(request) =
                self.queue.large_to_remind(self.now_ms, self.election_timeout_ms())
            {
                self.forward(leader, vec![request]);
            }
            if self.now_ms >= self.forward_again_ms {
                self.forward_again_ms = self.now_ms + self.heartbeat_ms();
                let requests = self.queue.due_to_forward_again(self.now_ms, pause_ms);
                self.forward(leader, requests);
            }
        }
    }

    fn forward(&mut self, leader: ReplicaId, requests: Vec<Arc<SignedRequest>>) {
        for frame in requests::frames(requests) {
            self.send_after(To::One(leader), Message::Forward(frame), 0);
        }
    }

    pub(super) fn on_forward(&mut self, from: ReplicaId, requests: Vec<Arc<SignedRequest>>) {
        if !self.is_leader() {
            return self.reject(from, Reject::View);
        }
        if !self.queue.offer_forwarded(from, requests, self.now_ms) {
            self.reject(from, Reject::Cap("forwarded requests"));
        }
        self.propose();
    }

    /// Makes a new leader propose the requests that wait, except those that its log holds already.
    pub(super) fn take_over_requests(&mut self) {
        self.queue.restart(true);
        let mut index = self.decided.next();
        while let Some(batch) = self.log.batch(index) {
            for request in &batch.requests {
                self.queue.mark_proposed(request);
            }
            index = index.next();
        }
    }

    /// A leader turns requests into entries, sends them, and counts itself.
    pub(super) fn propose(&mut self) {
        if !self.is_leader() {
            return;
        }
        self.checkpoint_lag.on_checkpoint(self.checkpointed(), self.now_ms);
        let holds_requests = self.order_change();
        while !holds_requests
            && self.may_propose()
            && let Role::Leader(leadership) = &mut self.role
        {
            let limits = &self.epochs.last().limits;
            let items = limits.batch_requests_max as usize;
            let room = leadership.pace.room(leadership.undecided_bytes());
            let requests = self.queue.take(items, room.min(limits.batch_bytes_max as usize));
            if requests.is_empty() {
                break;
            }
            let index = self.log.last().index.next();
            let batch =
                Batch::new(self.wall, self.marks.is_due(index, self.now_ms), None, requests);
            leadership.proposed.push_back((index, self.now_ms, batch.bytes().len()));
            self.queue.on_proposed(index, &batch, true, self.now_ms);
            self.append_batch(Arc::new(batch));
            self.checkpoint_lag.on_proposed(index, self.now_ms);
        }
        if self.idle_mark_due() {
            self.marked_ms = self.now_ms;
            self.idle_marks += 1;
            self.append_batch(Arc::new(Batch::new(self.wall, true, None, Vec::new())));
        }
        self.replicate();
        self.count_matches();
    }

    /// §5.3: "The leader appends the command to its log as a new entry".
    pub(super) fn append_batch(&mut self, batch: Arc<Batch>) {
        self.append(vec![Entry { term: self.term, batch }]);
    }

    /// Whether an idle leader appends an empty batch that asks for a checkpoint, so that a checkpoint covers the last
    /// blocks too.
    fn idle_mark_due(&self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let idle_ms = self.now_ms.saturating_sub(self.executed_ms.max(self.marked_ms));
        leadership.transfer.is_none()
            && self.log.last().index == self.executed
            && self.checkpoints.newest().is_none_or(|(height, _)| height < self.executed)
            && idle_ms >= idle_mark_pause_ms(self.idle_marks)
    }

    fn may_propose(&self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        let last = self.log.last().index;
        leadership.transfer.is_none()
            && (self.manner.proposes_at_once || self.decided >= leadership.first)
            && last.0 - self.decided.0 < self.epochs.last().limits.in_flight_max
            && self.decided.0.saturating_sub(self.executed.0) < UNEXECUTED_MAX
            && self.checkpoint_lag.allows_batch(self.now_ms)
            && leadership.pace.room(leadership.undecided_bytes()) > 0
            && self.worth_a_batch(last)
    }

    fn worth_a_batch(&self, last: Sequence) -> bool {
        let on_their_way = (self.executed.0 + 1..=last.0).map(Sequence);
        let requests = on_their_way.filter_map(|it| self.log.batch(it)).map(|it| it.requests.len());
        let limits = &self.epochs.last().limits;
        self.queue.worth_a_batch(requests, limits.batch_requests_max)
            || self.queue.is_batch_due(limits.in_flight_max, self.now_ms)
    }

    /// Notes that the log is decided up to this entry.
    pub(super) fn decide(&mut self, index: Sequence) {
        if self.decided == self.executed {
            self.executed_ms = self.now_ms;
        }
        self.decided = index;
        self.on_progress();
        self.deliver();
    }

    /// §5.3: "Once a follower learns that a log entry is committed, it applies the entry to its local state machine (in
    /// log order)". Each entry waits until the log up to it is durable here.
    pub(super) fn deliver(&mut self) {
        while self.delivered < self.decided
            && !self.halted
            && !self.installation.is_under_way()
            && !self.awaits_heartbeat()
            && self.delivered.0 - self.executed.0 < UNEXECUTED_MAX
            && self.delivered.0
                < self.checkpointed().0 + CHECKPOINTS_BEHIND_MAX * self.epochs.last().limits.window
            && let Some(entry) = self.log.position(self.delivered.next())
            && let Some(batch) = self.log.batch(entry.index).cloned()
        {
            self.delivered_written = self.delivered_written.max(self.log.written(entry.index));
            self.hand_over(entry.index, Entry { term: entry.term, batch });
        }
    }

    /// The height of the newest checkpoint that the ledger holds durably. The journal has to keep every entry above it,
    /// and a start reads them all: so the ledger waits if its checkpoints fall too far behind.
    fn checkpointed(&self) -> Sequence {
        let newest = self.checkpoints.newest().map_or(Sequence(0), |(height, _)| height);
        newest.max(self.log.base().index)
    }

    /// Whether the ledger lags behind the decided entries while the log fills the memory. This replica then takes in no
    /// more entries until the ledger has executed some.
    ///
    /// Entries that are not known to be decided do not matter, however many there are. After a start they may be most
    /// of the log, and only further entries from the leader tell that they are decided, so that they can be executed
    /// and dropped.
    pub(super) fn has_enough_to_execute(&self) -> bool {
        self.decided > self.executed && self.log.bytes() > LOG_BYTES_MAX
    }

    /// Hands the next batch to the ledger.
    pub(super) fn hand_over(&mut self, index: Sequence, entry: Entry) {
        if index > self.checkpoints.stable() && self.epochs.deciding(index) != self.delivering {
            return self.halt_on_other_epoch(index);
        }
        self.delivered = index;
        let Entry { term, batch } = entry;
        let timeout_ms = self.election_timeout_ms();
        for request in &batch.requests {
            self.queue.decided(request, index, self.now_ms, timeout_ms);
        }
        self.marks.on_delivered(index, &batch, self.now_ms);
        self.queue.on_delivered(index, &batch, self.now_ms);
        let epoch = self.delivering;
        if change_of(&batch).is_some() {
            self.delivering = epoch.next();
        }
        let committed = Committed { sequence: index, epoch, batch, proof: wire::encode(&term) };
        self.out.push(Effect::Commit { committed, after: After::Persists(self.executed_after()) });
    }

    pub(super) fn on_executed(&mut self, height: Sequence) {
        self.executed = self.executed.max(height);
        self.queue.on_executed(height);
        self.executed_ms = self.now_ms;
        self.log.drop_batches(self.executed, KEPT_BYTES_MAX);
        self.take_waiting();
        self.take_fetched();
        self.deliver();
        self.propose();
    }
}
