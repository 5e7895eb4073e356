//! Planned stops, which cost the other replicas no timeout.
//!
//! A replica that stops finishes the height at which it has signed: if its proposal or vote reached only some peers, their prevotes
//! could split. The others skip its turns until it is back and has caught up.

use super::Tendermint;
use crate::agreement::byzantine::{Core, Laggard};
use crate::common::types::Sequence;
use conclave_crypto::{mistake, reached};
use std::sync::Arc;

/// A stop that this replica has been told of.
pub(super) struct Stop {
    /// The last height at which it signs.
    last: Sequence,
    /// If it still runs then, it signs again.
    until_ms: u64,
}

impl Tendermint {
    pub(super) fn on_stop(&mut self) {
        let has_signed = self.position.height == self.height.number;
        let last = self.height.number.minus(u64::from(!has_signed));
        self.stop = Some(Stop { last, until_ms: self.core.now_ms + self.core.base_timeout_ms() });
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

    /// Whether this is a voter that has not signed since its start. The others may still skip its turns.
    pub(super) fn is_returning(&self) -> bool {
        self.announced.is_some() && self.core.is_voter()
    }

    /// Sends STATUS as soon as a returning replica has caught up. Otherwise its proposal could split the others' prevotes.
    pub(super) fn announce_return(&mut self) {
        if !self.is_returning() || mistake!("return-announced-late") {
            return;
        }
        let decided = Core::decided_here(self);
        if Some(decided) > self.announced && !self.core.peers_are_above(decided) {
            self.announced = Some(decided);
            Core::report(self);
        }
    }

    /// Gives a member its turns back once it has caught up after a stop. In an idle cluster it has no occasion to vote.
    pub(super) fn on_return(&mut self, peer: &Laggard<'_>) {
        if peer.report.decided >= self.decided_through() && self.away.remove(&peer.id) {
            Arc::make_mut(&mut self.absent).remove(&peer.id);
        }
    }
}
