//! Lengthens the election timeout where it expires although nobody has failed.
//!
//! A large batch fills a slow link. Heartbeats overtake it in the replica, but they wait in the router's queue or are lost there,
//! and each new leader sends the batch from its beginning. Small entries are executed in between, so every term seems to make progress.
//!
//! Nobody lies here, so a replica can tell: if the peer whose silence made its timer expire speaks again on the same connection,
//! the timeout was too short, and doubles (Chandra and Toueg, 1996, §9.1). A crash doubles nothing.
//!
//! A leader that was paused causes a false alarm too, and a longer timeout then only delays the next failover. So the doublings last
//! for long only if a link has been slow.

use crate::links::Links;
use conclave_crypto::{mistake, reached};
use conclave_protocol::types::ReplicaId;

/// The timeout halves after this many timeouts without a false alarm.
const CALM_TIMEOUTS: u64 = 64;

/// Unless a link has been slow, the timeout is normal again after this many plain timeouts without a false alarm.
const RECOVERY_TIMEOUTS: u64 = 24;

/// With the default limits, this many doublings make the timeout longer than a connection's idle timeout.
const DOUBLINGS_MAX: u32 = 4;

/// The false alarms of one replica.
#[derive(Debug, Default)]
pub(super) struct FalseAlarms {
    /// The peer whose silence made the last timer expire, while its connection lasts.
    suspect: Option<ReplicaId>,
    doublings: u32,
    changed_ms: u64,
    /// When a link was last too slow for the plain timeout.
    last_slow_ms: Option<u64>,
}

impl FalseAlarms {
    /// How often the election timeout is doubled.
    pub(super) fn doublings(&self) -> u32 {
        self.doublings
    }

    /// Notes that a timer has expired because this peer was silent.
    pub(super) fn suspect(&mut self, peer: Option<ReplicaId>) {
        self.suspect = peer.or(self.suspect);
    }

    /// Notes a message of this peer.
    pub(super) fn on_message(&mut self, from: ReplicaId, now_ms: u64) {
        if self.suspect.take_if(|suspect| *suspect == from).is_some() {
            reached!("a silent peer was only slow");
            (self.doublings, self.changed_ms) = ((self.doublings + 1).min(DOUBLINGS_MAX), now_ms);
        }
    }

    /// Notes a new connection. Its peer may have restarted.
    pub(super) fn on_connected(&mut self, peer: ReplicaId) {
        self.suspect.take_if(|suspect| *suspect == peer);
    }

    /// Notes that a link is too slow for the plain timeout.
    pub(super) fn on_slow_link(&mut self, now_ms: u64) {
        self.last_slow_ms = Some(now_ms);
    }

    /// Forgets a suspect whose connection has ended, and lowers the timeout after a time without false alarms.
    pub(super) fn tick(&mut self, links: &dyn Links, election_timeout_ms: u64, now_ms: u64) {
        self.suspect.take_if(|suspect| !links.is_connected(*suspect));
        let long_ms = (election_timeout_ms << self.doublings) * CALM_TIMEOUTS;
        self.last_slow_ms.take_if(|slow_ms| now_ms - *slow_ms >= long_ms);
        let has_recovered = now_ms - self.changed_ms >= election_timeout_ms * RECOVERY_TIMEOUTS;
        if has_recovered && self.last_slow_ms.is_none() && !mistake!("raft-pauses-are-remembered") {
            self.doublings = 0;
        } else if now_ms - self.changed_ms >= long_ms {
            (self.doublings, self.changed_ms) = (self.doublings.saturating_sub(1), now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::in_flight::Payload;

    struct AllConnected;

    impl Links for AllConnected {
        fn is_connected(&self, _: ReplicaId) -> bool {
            true
        }

        fn is_in_flight(&self, _: ReplicaId, _: &Payload) -> bool {
            false
        }
    }

    #[test]
    fn a_slow_peer_doubles_the_timeout_for_a_while_and_one_that_restarted_does_not() {
        let (mut alarms, leader) = (FalseAlarms::default(), ReplicaId(1));
        alarms.suspect(Some(leader));
        alarms.on_message(ReplicaId(2), 0);
        alarms.on_connected(leader);
        alarms.on_message(leader, 0);
        assert_eq!(alarms.doublings(), 0);
        alarms.suspect(Some(leader));
        alarms.on_message(leader, 0);
        alarms.on_message(leader, 0);
        alarms.on_slow_link(0);
        for (now_ms, doublings) in [(63_999, 1), (64_000, 0)] {
            alarms.tick(&AllConnected, 500, now_ms);
            assert_eq!(alarms.doublings(), doublings);
        }
    }

    #[test]
    fn pauses_of_the_leader_are_forgotten_after_twelve_seconds() {
        let mut alarms = FalseAlarms::default();
        for _ in 0..4 {
            alarms.suspect(Some(ReplicaId(1)));
            alarms.on_message(ReplicaId(1), 0);
        }
        for (now_ms, doublings) in [(11_999, 4), (12_000, 0)] {
            alarms.tick(&AllConnected, 500, now_ms);
            assert_eq!(alarms.doublings(), doublings);
        }
    }
}
