//! Planned stops, which cost the other replicas no timeout.
//!
//! A replica that stops finishes the height at which it has signed: if its proposal or vote reached only some peers, their prevotes
//! could split. The others skip its turns until it says that it is back. Only the replica itself can tell: its peers
//! connect one by one, and if the first of them waited for its proposal while the rest skipped it, their prevotes would split too.

use super::Tendermint;
use crate::byzantine::{Core, Laggard};
use conclave_crypto::{mistake, reached};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

/// The heights by which a member that is back may lag, since they ended while its STATUS travelled.
const RETURN_LAG_MAX: u64 = 2;

/// A stop that this replica has been told of.
pub(super) struct AnnouncedStop {
    /// The last height at which it signs.
    last: Sequence,
    /// If it still runs then, it signs again.
    until_ms: u64,
}

impl Tendermint {
    pub(super) fn on_stop(&mut self) {
        let has_signed = self.position.height == self.height.number;
        let last = self.height.number.minus(u64::from(!has_signed));
        self.stop =
            Some(AnnouncedStop { last, until_ms: self.core.now_ms + self.core.base_timeout_ms() });
    }

    /// Whether this replica is about to stop, and signs nothing more.
    pub(super) fn has_finished(&self) -> bool {
        self.stop.as_ref().is_some_and(|stop| self.height.number > stop.last)
    }

    /// Whether this replica is about to stop, and a quorum can still decide its last height.
    pub(super) fn is_finishing(&self) -> bool {
        self.stop.is_some() && !self.has_finished() && self.core.reaches_quorum()
    }

    /// Marks the members that have stopped as absent. Each tick does that, since a late vote removes the mark.
    pub(super) fn tick_stops(&mut self) {
        self.stop.take_if(|stop| self.core.now_ms >= stop.until_ms);
        self.away.retain(|member| self.absent.contains(member));
        for member in self.core.stopped.iter().filter(|_| !mistake!("stopped-proposer-awaited")) {
            if !self.absent.contains(member) {
                reached!("a proposer that has stopped is absent");
                Arc::make_mut(&mut self.absent).insert(*member);
                self.away.insert(*member);
            }
        }
    }

    /// Sends STATUS as soon as this replica has caught up with a quorum.
    pub(super) fn announce_return(&mut self) {
        if !self.is_back && self.core.is_level_with_quorum(Core::decided_here(self)) {
            self.is_back = true;
            if !mistake!("return-announced-late") {
                Core::report(self);
            }
        }
    }

    /// Whether this member says that it is not back yet. It stays absent then, even if it votes.
    pub(super) fn is_returning(&self, member: ReplicaId) -> bool {
        self.core.recent_report(member).is_some_and(|report| !report.active)
            && !mistake!("return-without-quorum")
    }

    /// Gives a member its turns back once it is back from a stop. In an idle cluster it has no occasion to vote.
    pub(super) fn on_return(&mut self, peer: &Laggard<'_>) {
        // A member that reports to be back may still lag too far to propose.
        let is_near = peer.report.decided.plus(RETURN_LAG_MAX) >= self.decided_through();
        if is_near && !self.is_returning(peer.id) && self.away.remove(&peer.id) {
            Arc::make_mut(&mut self.absent).remove(&peer.id);
            // It may have connected in the middle of a height, and the next turn may be its own.
            self.help_stalled(peer);
        }
    }
}
