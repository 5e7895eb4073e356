//! A primary that hands over: before it stops, by its operator's order, or because it is far.
//!
//! It stops proposing, lets its batches in flight be decided, and sends its VIEW-CHANGE. Backups take that for its
//! SUSPECT, and join. Only a primary may leave a view alone, since the view cannot go on without it. Its VIEW-CHANGE is journaled, so
//! even if all replicas stop halfway, none is left alone in the next view.
//!
//! Turns cannot be reordered. To reach a nominated successor, each primary in between hands over too.

use super::Pbft;
use crate::byzantine::{BODIES_AHEAD, UNEXECUTED_MAX};
use crate::successors::{Fitness, REST_MS};
use conclave_crypto::{mistake, reached};
use conclave_protocol::candidacy::{Nomination, TransferRefusal};
use conclave_protocol::engine_status::Reason;
use conclave_protocol::statements::prepared::primary;
use conclave_protocol::types::{ReplicaId, View};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A primary waits for its batches in flight for at most the timeout divided by this.
const DRAIN_DIVISOR: u64 = 8;

/// The most timeouts for which a liar can keep a view without serving everybody, see `suspect`.
const VIEW_TIMEOUTS_MAX: u64 = 8;

/// One replica's part in hand-overs.
#[derive(Default)]
pub(super) struct HandOver {
    /// Until when this primary waits for its batches in flight.
    drains_until_ms: Option<u64>,
    /// The view that its primary has given up, until a later one begins here or fails.
    pub(super) began_in: Option<View>,
    /// For each member whose nomination has skipped turns, this replica included: from when on another one may.
    skips_from_ms: BTreeMap<ReplicaId, u64>,
}

impl Pbft {
    pub(super) fn on_transfer_order(
        &mut self,
        named: Option<ReplicaId>,
    ) -> Result<(), TransferRefusal> {
        if !self.can_hand_over() {
            return Err(TransferRefusal::NotLeading);
        }
        if named == Some(self.id()) {
            self.successors.on_named();
            return Ok(());
        }
        if let Some(named) = named {
            self.successors.check(named)?;
            for skipped in self.next_in_turn().take_while(|it| *it != named) {
                if self.successors.candidacy_of(skipped).is_none() {
                    return Err(TransferRefusal::KeepsTurn(skipped));
                }
                if let wait_ms @ 1.. = self.ms_until_skip(self.id()) {
                    return Err(TransferRefusal::TooSoon(wait_ms.div_ceil(1000), skipped));
                }
            }
        }
        self.successors.on_order(named);
        Ok(())
    }

    pub(super) fn on_transfer_leadership(&mut self) {
        if let Some(successor) = self.best_successor().filter(|_| self.can_hand_over()) {
            self.hand_over_to(successor);
        }
    }

    /// Passes this primary's turn on if another is nominated, or yields if it is far.
    pub(super) fn tick_hand_over(&mut self) {
        if !self.can_hand_over() || self.is_draining() {
            return;
        }
        let has_led = |by, view| by == primary(&self.core.membership, View(view));
        let nomination = self.successors.last_nomination(has_led);
        if nomination.is_some_and(|(_, it)| it.is_named && it.successor == self.id()) {
            self.successors.on_named();
        } else if let Some((by, _)) = nomination.filter(|(by, it)| self.is_skipped_by(*by, it)) {
            reached!("a primary passes its turn on");
            self.note_skip(by);
            self.begin_draining();
        } else if self.successors.should_yield()
            && let Some(successor) = self.best_successor()
            && self.successors.fitness(successor) == Fitness::Willing
        {
            reached!("a far primary yields");
            self.successors.on_yield();
            self.hand_over_to(successor);
        }
    }

    /// Leaves the view once the batches in flight are decided, or have had their time.
    pub(super) fn finish_draining(&mut self) {
        let is_drained = !self.active || self.next == self.decided_through.next();
        let now_ms = self.core.now_ms;
        let ended = self.hand_over.drains_until_ms.take_if(|it| is_drained || now_ms >= *it);
        if ended.is_some() && self.can_hand_over() {
            reached!("a primary hands over");
            self.hand_over.began_in.get_or_insert(self.view);
            self.start_view_change(self.view.next());
        }
    }

    /// Whether this primary proposes nothing more.
    pub(super) fn is_draining(&self) -> bool {
        self.hand_over.drains_until_ms.is_some()
    }

    /// Whether this replica's successor has yet to begin its view, or another one in its place. The quorum for that may need this replica.
    pub(super) fn awaits_successor(&self) -> bool {
        let awaited = self.successors.nomination().and_then(|it| self.nominated_view(&it));
        awaited.is_some_and(|view| self.view < view || !self.active) && self.core.reaches_quorum()
    }

    /// Whether this replica would not hold up writes as the primary.
    pub(super) fn is_able_to_lead(&self) -> bool {
        let core = &self.core;
        core.can_sign()
            && !core.checkpoints.stands_still()
            && self.decided_through <= core.executed.plus(UNEXECUTED_MAX)
            && core.reported_height() <= core.delivered.plus(BODIES_AHEAD)
    }

    /// Whether the primary has stopped before it has handed over.
    pub(super) fn has_primary_stopped(&self) -> bool {
        self.core.stopped.contains(&self.primary()) && !mistake!("stopped-primary-awaited")
    }

    /// Whether a hand-over has come to a successor that is not connected. It goes round only once.
    pub(super) fn is_successor_missing(&self) -> bool {
        let last = |began_in: View| began_in.0.saturating_add(self.sizes().n() as u64);
        !self.active
            && self.hand_over.began_in.is_some_and(|it| self.view.0 < last(it))
            && self.successors.fitness(self.primary()) == Fitness::Disconnected
            && !mistake!("missing-successor-awaited")
    }

    /// Whether this reason to leave the view is a hand-over, and nothing had been wrong with the view before.
    pub(super) fn is_hand_over(&self, reason: Reason) -> bool {
        let has_left = || self.changes.senders_above(self.view).any(|it| it == self.primary());
        matches!(reason, Reason::PrimaryAsks | Reason::Joined)
            && !self.suspicion.has_reported()
            && (has_left() || self.has_primary_stopped() || self.is_successor_missing())
    }

    fn can_hand_over(&self) -> bool {
        self.is_primary() && self.core.can_sign() && self.core.reaches_quorum()
    }

    fn hand_over_to(&mut self, successor: ReplicaId) {
        if self.next_in_turn().next() != Some(successor) {
            self.note_skip(self.id());
        }
        let led = (self.epoch(), self.view.0);
        self.successors.nominate(successor, led, self.core.base_timeout_ms());
        self.begin_draining();
    }

    fn begin_draining(&mut self) {
        let until_ms = self.core.now_ms + self.core.base_timeout_ms() / DRAIN_DIVISOR;
        self.hand_over.drains_until_ms.get_or_insert(until_ms);
    }

    /// The fittest member, and of those the first in turn. No claim moves a member forward, so a liar cannot draw the lead to itself.
    fn best_successor(&self) -> Option<ReplicaId> {
        let choices = if self.ms_until_skip(self.id()) == 0 { usize::MAX } else { 1 };
        self.next_in_turn().take(choices).min_by_key(|it| Reverse(self.successors.fitness(*it)))
    }

    /// The other members that are connected, in the order of their turns.
    fn next_in_turn(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        let members = self.views_after(self.view).map(|it| primary(&self.core.membership, it));
        members.filter(|it| self.successors.fitness(*it) != Fitness::Disconnected)
    }

    /// The views in which each of the other members has its next turn.
    fn views_after(&self, view: View) -> impl Iterator<Item = View> + use<> {
        (1..self.sizes().n() as u64).map(move |turns| View(view.0.saturating_add(turns)))
    }

    /// The view that a nomination aims at, if it is of this epoch.
    fn nominated_view(&self, nomination: &Nomination) -> Option<View> {
        let mut views = self.views_after(View(nomination.view));
        let view = views.find(|it| primary(&self.core.membership, *it) == nomination.successor);
        view.filter(|_| nomination.epoch == self.epoch())
    }

    /// Whether an earlier primary has nominated a member whose turn comes after this one.
    fn is_skipped_by(&self, by: ReplicaId, nomination: &Nomination) -> bool {
        self.nominated_view(nomination).is_some_and(|view| self.view < view)
            && self.successors.fitness(nomination.successor) > Fitness::Unable
            && self.ms_until_skip(by) == 0
    }

    fn ms_until_skip(&self, by: ReplicaId) -> u64 {
        self.hand_over.skips_from_ms.get(&by).map_or(0, |it| it.saturating_sub(self.core.now_ms))
    }

    /// Liars could otherwise nominate each other for ever. The wait is longer than all their views together.
    fn note_skip(&mut self, by: ReplicaId) {
        let (now_ms, timeouts) = (self.core.now_ms, VIEW_TIMEOUTS_MAX * self.sizes().n() as u64);
        let wait_ms = REST_MS.max(self.core.learned_timeout_ms().saturating_mul(timeouts));
        self.hand_over.skips_from_ms.retain(|_, from_ms| now_ms < *from_ms);
        self.hand_over.skips_from_ms.insert(by, now_ms.saturating_add(wait_ms));
    }
}
