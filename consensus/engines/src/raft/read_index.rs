//! §8 Linearizable reads without an entry in the log (ReadIndex, thesis §6.4).
//!
//! A leader may have been deposed without knowing it. So it notes how far the log is decided, has a
//! majority confirm by one round of heartbeats that it still leads, and then lets the read run once
//! that height is executed. Reads that come meanwhile share the next round.
//!
//! A leader also has a lease (thesis §6.4.1), during which reads need no round. The followers that answered a heartbeat
//! refuse their votes to others for an election timeout from then on. A follower's clock may have lagged by half of
//! that when the heartbeat came, since it moves only with Ticks. So the lease lasts for half of the timeout, less what
//! the clocks of two machines may drift apart. A follower whose ledger lags behind may have an earlier timeout, so the
//! lease uses the shortest that was ever in force.

use super::rules::{keeps_its_lease, knows_what_is_committed, promised_since_ms};
use super::{Raft, Role};
use crate::engine::Effect;
use conclave_protocol::types::{ReadToken, ReplicaId, Sequence};
use std::collections::{BTreeMap, BTreeSet};

/// The most reads that wait for a round.
const WAITING_MAX: usize = 16_384;

/// The most Ticks that are remembered: more than there are in an election timeout.
const TICKS_MAX: usize = 1024;

/// How much faster one machine's clock may be than another's, percent.
const DRIFT_MAX: u64 = 10;

/// The reads of one leader in one term.
#[derive(Default)]
pub(super) struct Reads {
    waiting: Vec<ReadToken>,
    /// The number of the newest heartbeat in this term. Answers repeat it, so that none counts for a later heartbeat.
    round: u64,
    /// The first heartbeat of each of the last Ticks, with the time of the Tick.
    made: BTreeMap<u64, u64>,
    open: Option<Round>,
}

struct Round {
    /// The number of its heartbeat.
    number: u64,
    /// The height up to which the log was decided when the round began.
    height: Sequence,
    reads: Vec<ReadToken>,
    heard: BTreeSet<ReplicaId>,
}

impl Reads {
    /// Numbers a heartbeat that is made now.
    pub(super) fn next_round(&mut self, tick_ms: u64) -> u64 {
        self.round += 1;
        if self.made.last_key_value().is_none_or(|(_, made_ms)| *made_ms < tick_ms) {
            self.made.insert(self.round, tick_ms);
        }
        if self.made.len() > TICKS_MAX {
            self.made.pop_first();
        }
        self.round
    }

    /// When this heartbeat was made, or some time before.
    fn made_ms(&self, round: u64) -> Option<u64> {
        let (_, made_ms) = self.made.range(..=round.min(self.round)).next_back()?;
        Some(*made_ms)
    }
}

impl Raft {
    pub(super) fn on_read(&mut self, token: ReadToken) {
        match &mut self.role {
            Role::Leader(leadership) if leadership.reads.waiting.len() < WAITING_MAX => {
                leadership.reads.waiting.push(token);
                self.start_reading();
            }
            Role::Leader(_)
            | Role::Follower
            | Role::PreCandidate(_)
            | Role::Candidate { .. }
            | Role::Claimant => {
                self.out.push(Effect::ReadRefused(token));
            }
        }
    }

    /// §8: "a leader must have the latest information on which entries are committed", which it has once
    /// the first entry of its term is; and it "must check whether it has been deposed before processing
    /// a read-only request".
    pub(super) fn start_reading(&mut self) {
        let height = self.decided;
        let Role::Leader(leadership) = &mut self.role else { return };
        let (first, reads) = (leadership.first, &mut leadership.reads);
        if !knows_what_is_committed(height, first)
            || reads.open.is_some()
            || reads.waiting.is_empty()
        {
            return;
        }
        let waiting = std::mem::take(&mut reads.waiting);
        let (number, heard) = (reads.round + 1, BTreeSet::from([self.id]));
        reads.open = Some(Round { number, height, reads: waiting, heard });
        self.send_heartbeat();
        self.finish_reading();
    }

    /// Takes a follower's answer to the heartbeat with this number.
    pub(super) fn read_heard(&mut self, from: ReplicaId, round: u64) {
        let answered_ms = self.tick_ms.unwrap_or_default();
        let Role::Leader(leadership) = &mut self.role else { return };
        if let Some(made_ms) = leadership.reads.made_ms(round)
            && let Some(follower) = leadership.followers.get_mut(&from)
        {
            let since_ms = promised_since_ms(made_ms, answered_ms);
            follower.confirmed_ms = follower.confirmed_ms.max(since_ms);
        }
        if let Some(open) = &mut leadership.reads.open
            && round >= open.number
        {
            open.heard.insert(from);
            self.finish_reading();
        }
    }

    /// When the leader's lease ends, on the clock of Ticks; 0 if it has none. Until then this leader has executed every
    /// write that any replica acknowledged.
    pub(super) fn lease(&self) -> u64 {
        let Role::Leader(leadership) = &self.role else { return 0 };
        // Replicas vote for a successor that the leader named even while they hear the leader, and the successor may
        // ask for their votes late.
        if self.executed < leadership.first
            || !keeps_its_lease(leadership.transferred)
            || self.halted
        {
            return 0;
        }
        let own_ms = self.tick_ms.unwrap_or_default();
        match self.reached_by(self.majority(), own_ms, |follower| follower.confirmed_ms) {
            0 => 0,
            // Clocks count whole milliseconds: one is lost to that.
            since_ms => since_ms + (self.lease_ms() - 1) * (100 - DRIFT_MAX) / 100,
        }
    }

    pub(super) fn finish_reading(&mut self) {
        let Role::Leader(leadership) = &self.role else { return };
        let heard = leadership.reads.open.iter().flat_map(|open| &open.heard);
        let confirmed = heard.filter(|id| self.counts(**id)).count() >= self.confirmations_needed();
        let Role::Leader(leadership) = &mut self.role else { return };
        let Some(Round { height, reads, .. }) = leadership.reads.open.take_if(|_| confirmed) else {
            return;
        };
        let ready = |token| Effect::ReadReady { token, sequence: height };
        self.out.extend(reads.into_iter().map(ready));
        self.start_reading();
    }

    /// A replica that stops leading refuses the reads that wait.
    pub(super) fn refuse_reads(&mut self, reads: Reads) {
        let open = reads.open.into_iter().flat_map(|open| open.reads);
        self.out.extend(open.chain(reads.waiting).map(Effect::ReadRefused));
    }
}
