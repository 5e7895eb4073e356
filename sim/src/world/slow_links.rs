//! The properties of timeouts and of slow links: how long a write may take, how often a value may be sent, and that a
//! timeout is learned only where it is needed.

use super::{WATCH, World};
use crate::check::goals::{FEW_COPIES, FEW_TRANSFERS};
use crate::check::liveness::overdue;
use crate::client::Client;
use crate::engine::Simulated;
use crate::fault::Fault;
use crate::node::Node;
use crate::plan::slow_links::Bandwidth;
use crate::plan::{Plan, Unequal};
use crate::random::Random;

/// The name of the property that f liars leave the learned timeout at its base.
pub(crate) const LIARS_RAISE_NOTHING: &str = "liars do not raise the timeout";

/// The name of the property that links carry few writes that nobody awaits.
pub(crate) const OVERLOAD_LEAVES: &str = "overload waits in the client, and leaves with it";

/// Time that is allowed beside the transfers, milliseconds.
const GRACE_MS: u64 = 10_000;

/// The time between two small requests beside a large one, microseconds.
const SMALL_EVERY: u64 = 500_000;

/// The time until a crashed leader's connections have timed out and it is replaced, milliseconds.
const FAILOVER_MS: u64 = 8_000;

/// Without faults a large value is sent at most this often for each replica: by its client, as a reminder, in a proposal, and
/// in replies to the fetches of the slowest replica, which asks each peer.
const COPIES_PER_REPLICA: u64 = 5;

/// Each replica that leaves a view or round may cause so many more, since all but the client's are sent again.
const COPIES_PER_ATTEMPT: u64 = 4;

/// The rates at which liars send a frame that never ends: a drip, and one that passes for a slow link. Bytes a millisecond.
pub(super) const JUNK_RATES: [u64; 2] = [1, 500];

/// The slow links of a run.
pub(super) struct SlowRun {
    bandwidth: Bandwidth,
    /// The time in which a leader sends one large value to all its peers.
    broadcast_ms: u64,
    /// The clients whose large requests outlast the faults.
    lasting: u64,
    /// Whether nothing fails and nobody lies.
    is_calm: bool,
    /// The large bytes that had been sent when the links should have become quiet.
    quiet_bytes: Option<u64>,
    /// Whether small requests have followed the large ones.
    has_rested: bool,
    /// When the leader was crashed, after all else was over. Microseconds.
    crashed_at: Option<u64>,
}

impl SlowRun {
    pub(super) fn of(plan: &Plan) -> Option<Self> {
        let bandwidth = plan.bandwidth?;
        let lasting = plan.clients.iter().filter(|it| it.load.value_bytes > 0 && !it.load.exits);
        Some(Self {
            bandwidth,
            broadcast_ms: bandwidth.broadcast_ms(plan.n),
            lasting: lasting.count() as u64,
            is_calm: plan.faults.is_empty()
                && plan.conditions.are_fair()
                && plan.traitors.is_empty(),
            quiet_bytes: None,
            has_rested: false,
            crashed_at: None,
        })
    }

    /// The goal for the wait of a small request or a large one, in a calm run.
    fn goal_ms(&self, is_large: bool) -> u64 {
        let broadcasts = if is_large { 10 + 3 * self.lasting } else { 3 + self.lasting };
        broadcasts * self.broadcast_ms + GRACE_MS
    }
}

/// Whether only liars keep a leader from deciding in time.
pub(super) fn has_only_liars(plan: &Plan) -> bool {
    plan.faults.is_empty()
        && plan.conditions.are_fair()
        && plan.hostile.is_empty()
        && !plan.hasty
        && plan.story.is_none()
        && plan.unequal != Some(Unequal::LargeValue)
        && plan.lost_journals.is_none()
        && plan.members.is_none()
        && plan.speeds.iter().all(|speed| speed.checkpoint == 0)
        && plan
            .bandwidth
            .is_none_or(|it| it.broadcast_ms(plan.n) * 4 < plan.limits.view_change_timeout_ms)
}

impl<E: Simulated> World<E> {
    /// The longest timeout that a correct replica has at present, milliseconds.
    pub(super) fn learned_timeout_ms(&self) -> u64 {
        let correct = self.nodes.iter().filter(|node| node.traitor.is_none());
        correct.filter_map(Node::learned_timeout_ms).fold(self.timeout() / 1000, u64::max)
    }

    /// In one seed of four, lets each liar send a frame that never ends, beside whatever else it does.
    pub(super) fn let_liars_send_junk(&mut self, seed: u64) {
        let choice = Random::new(seed ^ u64::from_le_bytes(*b"liarjunk")).below(8);
        let liars = self.nodes.iter().filter(|node| node.traitor.is_some());
        let junk = |node: &Node<E>| Some((node.id, *JUNK_RATES.get(choice as usize)?));
        self.fabric.junk = liars.filter_map(junk).collect();
    }

    /// Reports a timeout that liars alone have raised.
    pub(super) fn watch_timeouts(&mut self) {
        let learned_ms = self.learned_timeout_ms();
        let may_lie = self.fabric.genesis.faults().replicas_may_lie();
        if may_lie
            && self.fabric.checks.roles().has_only_liars
            && learned_ms > self.timeout() / 1000
        {
            self.report(
                LIARS_RAISE_NOTHING,
                format!("a correct replica has learned {learned_ms} ms"),
            );
        }
    }

    /// Reports a client that has sent more than two values although each takes several timeouts.
    pub(super) fn judge_windows(&mut self) {
        let timeout_ms = self.timeout() / 1000;
        if self.slow.as_ref().is_some_and(|it| it.is_calm && it.broadcast_ms > 2 * timeout_ms)
            && let Some(client) = self.clients.iter().find(|it| it.large_in_flight() > 2)
        {
            let what =
                format!("c{} has {} values in flight", client.index, client.large_in_flight());
            self.report(OVERLOAD_LEAVES, what);
        }
    }

    /// Keeps small requests coming while a large one waits, and reports values that are still sent long after their
    /// clients have exited.
    pub(super) fn watch_slow_links(&mut self, healed: u64) {
        let Some(slow) = &mut self.slow else { return };
        let sent = self.fabric.large_bytes;
        let is_due = slow.is_calm
            && slow.lasting == 0
            && self.fabric.now > healed + slow.goal_ms(false) * 1000;
        let (now, clients) = (self.fabric.now, self.clients.iter().filter(|_| slow.is_calm));
        let mut waits =
            clients.filter_map(|it| Some((it.writes_since()?, slow.goal_ms(it.awaits_large()))));
        if let Some((_, goal_ms)) =
            waits.find(|(since, goal_ms)| overdue(*since, healed, now, *goal_ms))
        {
            let what = format!("a write waits longer than {goal_ms} ms");
            self.fabric.checks.report(FEW_TRANSFERS, what, now);
        }
        if is_due && *slow.quiet_bytes.get_or_insert(sent) < sent {
            self.report(
                OVERLOAD_LEAVES,
                "the values of clients that have exited are still sent".to_owned(),
            );
        }
        let awaits_large =
            self.fabric.now % SMALL_EVERY < WATCH && self.clients.iter().any(Client::awaits_large);
        if let Some(small) = self.clients.last_mut().filter(|it| awaits_large && it.is_content()) {
            small.ask_for(&mut self.fabric, 1);
        }
        self.watch_failover();
    }

    /// Returns whether a calm run goes on although its clients are content: while replicas hold requests, and to crash a
    /// leader whose learned timeout is longer than a failover may take.
    pub(super) fn prolong_slow_run(&mut self) -> bool {
        let (now, is_long) = (self.fabric.now, self.learned_timeout_ms() >= FAILOVER_MS);
        let has_pending = self.nodes.iter().filter_map(Node::status).any(|it| it.pending > 0);
        let leader = self.leader().filter(|_| is_long);
        let Some(slow) = self.slow.as_mut().filter(|it| it.is_calm && it.crashed_at.is_none())
        else {
            return false;
        };
        if has_pending && slow.lasting == 0 {
            return true;
        }
        let Some(id) = leader.filter(|_| !has_pending) else { return false };
        // A small request first takes back the doublings of the last views.
        if std::mem::replace(&mut slow.has_rested, true) {
            slow.crashed_at = Some(now);
            self.strike(Fault::Crash { id, boundary: None, down: 2 * FAILOVER_MS * 1000 });
        }
        self.content_at = None;
        self.ask_for(2);
        true
    }

    /// Reports a write that the crash of that leader delays for too long.
    fn watch_failover(&mut self) {
        let Some(crashed_at) = self.slow.as_ref().and_then(|slow| slow.crashed_at) else { return };
        let since = self.clients.iter().filter_map(|client| client.writes_since()).min();
        if since.is_some_and(|since| self.fabric.now > since.max(crashed_at) + FAILOVER_MS * 1000) {
            self.report_waiters(FEW_TRANSFERS, "a crashed leader is not replaced in time");
        }
    }

    /// Reports a calm run whose values have crossed the links too often.
    pub(super) fn judge_copies(&mut self) {
        let Some(slow) = self.slow.as_ref().filter(|slow| slow.is_calm) else { return };
        let values: u64 = self.clients.iter().map(|client| client.large_requests()).sum();
        let sent = self.fabric.large_bytes / slow.bandwidth.value_bytes as u64;
        self.fabric
            .trace
            .line(self.fabric.now, format_args!("{values} large values were sent {sent} times"));
        let first = values * COPIES_PER_REPLICA * u64::from(self.fabric.n);
        if sent > first + self.fabric.views_left * COPIES_PER_ATTEMPT {
            self.report(FEW_COPIES, format!("{values} large values were sent {sent} times"));
        }
    }
}
