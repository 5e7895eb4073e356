//! The properties and goals of runs with unequal clients or members.

use super::World;
use super::slow_links::JUNK_RATES;
use crate::check::goals::{
    FEW_TRANSFERS, HANDS_OVER, LEADS_FROM_NEAR, RETURNS_QUICKLY, SHARES_OVERLOAD, TIMEOUTS_RECOVER,
    USES_CAPACITY,
};
use crate::engine::Simulated;
use crate::node::ExecutionCost;
use crate::plan::Unequal;
use crate::plan::unequal::{
    DELAY, FAR_DELAY, NOMINATES_LATE, OVERLOAD_ENDS, OVERSEAS, RETURNS, SECOND, SETTLED,
    SLOW_BYTES_PER_MS, UPLINK_BYTES_PER_MS,
};
use conclave_protocol::protocols::EngineKind;
use std::ops::Range;

/// The names of the properties.
pub(crate) const KEEPS_LEADER: &str = "a leader is not replaced for its distance";
pub(crate) const ALL_VOTE: &str = "after planned stops all members vote again";
pub(crate) const NAMED_LEADS: &str = "the successor that an operator has named leads";

/// The most blocks by which a member that has caught up is behind.
const LAG_MAX: u64 = 4;

impl<E: Simulated> World<E> {
    /// Makes execution or a link slow.
    pub(super) fn prepare_unequal(&mut self) {
        let (last, until) = (usize::from(self.fabric.n) - 1, OVERLOAD_ENDS);
        let mut set_cost = |cost| self.nodes.iter_mut().for_each(|node| node.execution = cost);
        match self.unequal {
            Some(Unequal::Clients) => set_cost(ExecutionCost { request: 12_000, block: 0, until }),
            Some(Unequal::Calls) => set_cost(ExecutionCost { request: 0, block: 100_000, until }),
            Some(Unequal::SlowMember | Unequal::FalseAlarm) => {
                // The liar's only lie is its SUSPECT.
                self.fabric.junk.clear();
                self.fabric.limit_link(None, last, SLOW_BYTES_PER_MS);
            }
            Some(Unequal::SlowPeer) => {
                let peer = self.fabric.random.between(1, 2) as usize;
                self.fabric.limit_link(Some(peer), last, SLOW_BYTES_PER_MS / 4);
            }
            Some(Unequal::Drip) => self.fabric.junk = [(1, JUNK_RATES[0])].into(),
            Some(Unequal::Junk) => self.fabric.junk = [(1, JUNK_RATES[1])].into(),
            // A correct peer sends slowly too, so the member takes its own link for slow.
            Some(Unequal::Needed) => self.fabric.junk = [1, 2].map(|id| (id, JUNK_RATES[1])).into(),
            Some(Unequal::Far) => self.fabric.round_trip_ms = 2 * FAR_DELAY / 1000,
            Some(Unequal::LargeValue) => {
                self.fabric.junk.clear();
                self.fabric.limit_bandwidth(UPLINK_BYTES_PER_MS);
            }
            Some(Unequal::OneReplyShort | Unequal::Trickle) => {
                self.fabric.junk = [(0, JUNK_RATES[1])].into()
            }
            Some(Unequal::AbruptRestart) => self.fabric.hands_over = false,
            Some(Unequal::FeignedDistance) => {
                self.fabric.links.move_apart(0, last, OVERSEAS);
                self.fabric.feigns_distance = Some(1);
            }
            Some(Unequal::LateNomination) => self.fabric.late_nominator = Some((0, NOMINATES_LATE)),
            Some(_) | None => {}
        }
    }

    /// Judges the run when its load or its faults end.
    pub(super) fn judge_unequal(&mut self) {
        match self.unequal {
            Some(Unequal::Clients | Unequal::Calls) => self.judge_waits(),
            Some(
                Unequal::SlowMember
                | Unequal::FalseAlarm
                | Unequal::SlowPeer
                | Unequal::Drip
                | Unequal::Junk,
            ) => self.judge_return(),
            Some(Unequal::Needed) => {
                let unstable =
                    self.nodes[0].status().map_or(u64::MAX, |it| it.decided.0 - it.stable.0);
                self.expect_at_most(
                    RETURNS_QUICKLY,
                    "the blocks above the stable checkpoint",
                    unstable,
                    0,
                );
            }
            Some(Unequal::Pauses) => {
                let (learned_ms, base_ms) = (self.learned_timeout_ms(), self.timeout() / 1000);
                self.expect_at_most(TIMEOUTS_RECOVER, "the timeout in ms", learned_ms, base_ms);
            }
            Some(Unequal::RollingRestart | Unequal::AbruptRestart | Unequal::Transfer) => {
                self.judge_hand_overs()
            }
            Some(Unequal::HastyRestart) => {
                let idle = self.nodes.iter().filter(|it| it.status().is_none_or(|it| !it.normal));
                let idle = idle.count() as u64;
                self.expect_at_most(ALL_VOTE, "the members that cast no votes", idle, 0);
            }
            Some(Unequal::FarLeader) => {
                let median_ms =
                    self.median_wait_ms(0, self.fabric.now - 5 * SECOND..self.fabric.now);
                self.expect_at_most(
                    LEADS_FROM_NEAR,
                    "the client's median in ms",
                    median_ms,
                    OVERSEAS / 1000,
                );
            }
            Some(Unequal::NamedLeader | Unequal::LateNomination) => self.judge_successor(),
            Some(Unequal::FeignedDistance) => {
                let view = self.nodes[0].status().map_or(u64::MAX, |it| it.view);
                self.expect_at_most(KEEPS_LEADER, "the view", view, 0);
            }
            Some(Unequal::Far) => {
                let changes =
                    self.nodes.iter().filter_map(|it| it.status()).map(|it| it.view_changes);
                self.expect_at_most(
                    KEEPS_LEADER,
                    "the changes of the view",
                    changes.max().unwrap_or(u64::MAX),
                    0,
                );
            }
            Some(Unequal::OneReplyShort) => {
                // A backup waits half a timeout for the liar's bytes.
                let (longest_ms, most_ms) = (self.longest_wait_ms(0), self.timeout() * 3 / 2_000);
                self.expect_at_most(USES_CAPACITY, "the longest wait in ms", longest_ms, most_ms);
            }
            Some(Unequal::Replays) => {
                // One replay may be in flight.
                let now = self.fabric.now;
                let median_ms = self.median_wait_ms(0, now - 5 * SECOND / 2..now - SECOND / 2);
                self.expect_at_most(
                    USES_CAPACITY,
                    "the median in ms",
                    median_ms,
                    12 * DELAY / 1000,
                );
            }
            Some(Unequal::LargeValue) => {
                let waiting = u64::from(self.clients[0].awaits_large());
                self.expect_at_most(
                    FEW_TRANSFERS,
                    "the large requests that still wait",
                    waiting,
                    0,
                );
            }
            Some(Unequal::Trickle) => {
                let (longest_ms, most_ms) = (self.longest_wait_ms(0), 2 * self.timeout() / 1000);
                self.expect_at_most(USES_CAPACITY, "the longest wait in ms", longest_ms, most_ms);
            }
            Some(Unequal::LongQueue) | None => {}
        }
    }

    fn judge_waits(&mut self) {
        // In tenths of a message's time. A request may just miss a height of Tendermint.
        let tenths = match E::PROTOCOL {
            EngineKind::Raft => 45,
            EngineKind::Pbft => 57,
            EngineKind::Tendermint => 75,
        };
        let busy_ms =
            self.median_wait_ms(0, OVERLOAD_ENDS + 3 * SECOND / 2..self.fabric.now - SECOND);
        self.expect_at_most(
            USES_CAPACITY,
            "the busy client's median in ms",
            busy_ms,
            tenths * DELAY / 10_000,
        );
        let other_ms = self.median_wait_ms(1, 2 * SECOND..OVERLOAD_ENDS);
        self.expect_at_most(SHARES_OVERLOAD, "the other's median in ms", other_ms, 380);
    }

    fn judge_hand_overs(&mut self) {
        let (longest_ms, most_ms) = (self.longest_wait_ms(SETTLED), self.timeout() / 4_000);
        self.expect_at_most(HANDS_OVER, "the longest wait in ms", longest_ms, most_ms);
        self.judge_successor();
    }

    fn judge_successor(&mut self) {
        if let Some(named) = self.named.filter(|it| self.leader() != Some(*it)) {
            self.report(NAMED_LEADS, format!("{:?} leads, and not r{named}", self.leader()));
        }
    }

    /// The longest wait of the requests that the first client has made since this time.
    fn longest_wait_ms(&self, since: u64) -> u64 {
        self.waits(0, since..self.fabric.now).last().map_or(u64::MAX, |it| it / 1000)
    }

    fn median_wait_ms(&self, client: u16, called: Range<u64>) -> u64 {
        let waits = self.waits(client, called.clone());
        // A client that made no request has waited all the time.
        waits.get(waits.len() / 2).map_or(called.end - called.start, |it| *it) / 1000
    }

    /// The waits of the requests that a client made in this time, the shortest first. Microseconds.
    fn waits(&self, client: u16, called: Range<u64>) -> Vec<u64> {
        let all = self
            .history
            .operations
            .iter()
            .filter(|it| it.client == client && called.contains(&it.called));
        let mut waits = Vec::from_iter(
            all.map(|it| it.returned.as_ref().map_or(self.fabric.now, |(at, _)| *at) - it.called),
        );
        waits.sort_unstable();
        waits
    }

    fn judge_return(&mut self) {
        let heights = self
            .nodes
            .iter()
            .map(|node| node.process.as_ref().map_or(0, |it| it.ledger.executor().height().0));
        let (top, own) = heights.fold((0, 0), |(top, _), height| (height.max(top), height));
        let what = format!("the lag {} s after the return", (self.fabric.now - RETURNS) / SECOND);
        self.expect_at_most(RETURNS_QUICKLY, &what, top - own, LAG_MAX);
        let halves = match self.unequal {
            // Each block comes once, and those that are proposed while it catches up come again.
            Some(Unequal::SlowMember) => 3,
            // A second peer may be asked too, whose pace then shows that the member's own link is slow.
            Some(Unequal::FalseAlarm) => 5,
            _ => return,
        };
        let frames = self.fabric.large_frames;
        self.expect_at_most(RETURNS_QUICKLY, "the blocks on its link", frames, top * halves / 2);
    }

    fn expect_at_most(&mut self, property: &'static str, what: &str, found: u64, most: u64) {
        let text = format!("{what}: {found}, of at most {most}");
        self.fabric.trace.line(self.fabric.now, format_args!("{text}"));
        if found > most {
            self.report(property, text);
        }
    }
}
