//! Decides when a replica casts its votes to end leases.
//!
//! A vote is a request that the replica hands to its own engine, so the request timers remove a primary that withholds
//! it. Where replicas do not lie one vote ends a lease, and only the leader casts it: a follower may be cut off from
//! the renewals.

use super::LeaseNews;
use crate::host::Notices;
use conclave_crypto::mistake;
use conclave_protocol::engine_status::{EngineStatus, ReplicaRole};
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::roster::Roster;
use conclave_protocol::types::{Epoch, RequestNumber, SessionId, Timestamp};
use std::sync::Arc;

/// The time between two ticks of the timers, milliseconds.
const TICK_INTERVAL_MS: u64 = 100;

/// A vote is offered to the engine again after this time, as a client would send it again; milliseconds.
const RESEND_MS: u64 = 500;

/// The view-change timeouts for which a replica casts no vote in a new view. Holders could not renew while there was no
/// primary, and their renewals have to be ordered first.
const QUIET_TIMEOUTS: u64 = 2;

/// An epoch that lasts for fewer view-change timeouts may end before a vote is ordered: that may take the wait, the
/// removal of a primary that withholds the vote, and the wait again.
const SHORT_EPOCH_TIMEOUTS: u64 = 8;

/// After so many short epochs in a row a replica votes without the wait. A liar that rejoins again and again would
/// otherwise keep every lease alive.
const SHORT_EPOCHS_MAX: u32 = 4;

/// The source of one replica's votes.
#[derive(Default)]
pub(in crate::host) struct LeaseVoter {
    leases_exist: bool,
    next_tick_ms: u64,
    /// The view or term in which this replica can vote, and since when.
    view: Option<((Epoch, u64), u64)>,
    /// The epoch, and since when this replica is in it.
    epoch: Option<(Epoch, u64)>,
    /// The short epochs in a row that led to this one, while this one is short too.
    short_epochs: u32,
    overdue: Option<Vote>,
    /// The vote that the ledger has not executed yet, and when it was last offered. There is at most one: a further vote
    /// would acknowledge it, and a primary that orders only the newest would never be late.
    in_flight: Option<(Arc<SignedRequest>, u64)>,
    /// The session and number of the last vote. Each process has a session of its own, so that a replayed vote of an
    /// earlier process acknowledges none of this one's.
    last: Option<(SessionId, RequestNumber)>,
}

impl LeaseVoter {
    pub(in crate::host) fn on_news(&mut self, news: LeaseNews) {
        match news {
            LeaseNews::Exist(exist) => {
                (self.leases_exist, self.overdue, self.in_flight) = (exist, None, None);
            }
            LeaseNews::Overdue(vote) => self.overdue = Some(vote),
            LeaseNews::Executed(keys) => {
                self.overdue = None;
                self.in_flight.take_if(|(request, _)| keys.contains(&request.key()));
            }
        }
    }

    /// Whether the timers get a tick now.
    pub(in crate::host) fn ticks(&mut self, monotonic_ms: u64) -> bool {
        let is_due = self.leases_exist && monotonic_ms >= self.next_tick_ms;
        if is_due {
            self.next_tick_ms = monotonic_ms + TICK_INTERVAL_MS;
        }
        is_due
    }

    /// The request to offer to the engine now, before its status can change.
    pub(in crate::host) fn due(
        &mut self,
        status: &EngineStatus,
        roster: &Roster,
        signer: &Notices,
        (monotonic_ms, wall): (u64, Timestamp),
    ) -> Option<Arc<SignedRequest>> {
        let overdue = self.overdue.take();
        if self.in_flight.is_some() && mistake!("lease-vote-cast-once") {
            return None;
        }
        let timeout_ms = roster.configuration.limits.view_change_timeout_ms;
        self.follow_epoch(status.epoch, timeout_ms, monotonic_ms);
        let since_ms = self.follow_view(status, monotonic_ms)?;
        let waits = monotonic_ms < since_ms + QUIET_TIMEOUTS * timeout_ms
            && (self.short_epochs < SHORT_EPOCHS_MAX
                || mistake!("lease-votes-wait-in-every-epoch"));
        if waits && !mistake!("lease-votes-overtake-renewals") {
            return None;
        }
        if let Some((request, offered_ms)) = &mut self.in_flight {
            let is_due = monotonic_ms >= *offered_ms + RESEND_MS;
            return is_due.then(|| {
                *offered_ms = monotonic_ms;
                Arc::clone(request)
            });
        }
        let vote = overdue.filter(|_| signer.is_among(&roster.configuration.members))?;
        // Sessions 0 and 1 are those of openings and of notices.
        let first = (SessionId(wall.0).plus(2), RequestNumber(0));
        let (session, number) = self.last.get_or_insert(first);
        *number = number.next();
        let request = Arc::new(signer.sign(*session, *number, vote.encode()));
        self.in_flight = Some((Arc::clone(&request), monotonic_ms));
        Some(request)
    }

    fn follow_epoch(&mut self, epoch: Epoch, timeout_ms: u64, monotonic_ms: u64) {
        let (known, since_ms) = *self.epoch.get_or_insert((epoch, monotonic_ms));
        if monotonic_ms >= since_ms + SHORT_EPOCH_TIMEOUTS * timeout_ms {
            self.short_epochs = 0;
        } else if epoch != known {
            self.short_epochs = self.short_epochs.saturating_add(1);
        }
        if epoch != known {
            self.epoch = Some((epoch, monotonic_ms));
        }
    }

    /// Returns since when this replica can vote in its view, if it can. The engine drops all waiting votes when it
    /// enters a view. Where replicas propose in turn, the whole epoch counts as one view: rounds begin with every
    /// block, and a wait after each would keep leases alive for ever.
    fn follow_view(&mut self, status: &EngineStatus, monotonic_ms: u64) -> Option<u64> {
        let roles = [ReplicaRole::Primary, ReplicaRole::Backup, ReplicaRole::Leader];
        let view = if status.takes_turns() {
            Some(0)
        } else {
            roles.into_iter().any(|role| status.has_role(role)).then_some(status.view)
        };
        let view = view.filter(|_| status.normal).map(|view| (status.epoch, view));
        if view != self.view.map(|(view, _)| view) {
            (self.view, self.in_flight) = (view.map(|view| (view, monotonic_ms)), None);
        }
        self.view.map(|(_, since_ms)| since_ms)
    }
}
