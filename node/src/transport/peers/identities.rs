//! Signs that a key is not where it belongs: two processes run with a peer's key, or peers refuse this replica's. They
//! only explain trouble to operators, and decide nothing.

use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::PeerMeshHandle;

/// A restart on another address takes a connection over once. Two processes do it in turn, about every second.
const TAKEOVERS: usize = 3;
const PERIOD: Duration = Duration::from_secs(10);

/// The signs that one peer has given.
#[derive(Default)]
pub(super) struct Signs {
    /// The latest takeovers from another address, the oldest first.
    takeovers: VecDeque<(Instant, [SocketAddr; 2])>,
    /// Whether it refused this replica's key when it was last asked for the members file.
    pub(super) refuses_own_key: bool,
}

impl Signs {
    /// Notes that one connection took the place of another. Returns whether that has just revealed two processes.
    pub(super) fn on_takeover(&mut self, mut addresses: [SocketAddr; 2], now: Instant) -> bool {
        let was_known = self.twins(now).is_some();
        if addresses[0] != addresses[1] {
            addresses.sort();
            self.takeovers.push_back((now, addresses));
        }
        if self.takeovers.len() > TAKEOVERS {
            self.takeovers.pop_front();
        }
        !was_known && self.twins(now).is_some()
    }

    fn twins(&self, now: Instant) -> Option<[SocketAddr; 2]> {
        let (first, addresses) = *self.takeovers.front()?;
        (self.takeovers.len() == TAKEOVERS && now < first + PERIOD).then_some(addresses)
    }
}

impl PeerMeshHandle {
    /// The peers whose key two processes use, with the addresses of these.
    pub(crate) fn twins(&self) -> BTreeMap<ReplicaId, [SocketAddr; 2]> {
        let (members, now) = (self.0.members.read(), Instant::now());
        members.values().filter_map(|it| Some((it.id, it.signs.lock().twins(now)?))).collect()
    }

    /// The peers that refuse this replica's key.
    pub(crate) fn refusing_own_key(&self) -> Vec<ReplicaId> {
        let members = self.0.members.read();
        members.values().filter(|it| it.signs.lock().refuses_own_key).map(|it| it.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarts_are_not_twins_and_twins_are_reported_once_while_they_last() {
        let [a, b] = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let (mut signs, now) = (Signs::default(), Instant::now());
        let takeovers = [[a, a], [a, a], [a, b], [b, a], [a, b], [b, a]];
        let revealed = takeovers.map(|addresses| signs.on_takeover(addresses, now));
        assert_eq!(revealed, [false, false, false, false, true, false]);
        assert_eq!([now, now + PERIOD].map(|at| signs.twins(at)), [Some([a, b]), None]);
    }
}
