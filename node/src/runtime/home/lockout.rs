//! Asks peers for their members files while this replica may be locked out.
//!
//! Keys and members may have changed while it was away. It then refuses its peers or is refused by them, and no message of
//! the engine can tell it why.

use super::Identity;
use crate::runtime::NodeState;
use crate::runtime::home_queue::{HomeEvent, HomeHandle};
use crate::runtime::peer_directory::PeerDirectory;
use crate::transport::PeerMeshHandle;
use conclave_config::home::replica_keys;
use conclave_protocol::quorum::Faults;
use conclave_protocol::version::ClusterVersion;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The wait before the first round of requests. It doubles with each round.
const WAIT_MIN: Duration = Duration::from_secs(1);
/// The longest wait between two rounds.
const WAIT_MAX: Duration = Duration::from_secs(16);
/// The addresses that are asked in one round.
const ASKED_MAX: usize = 4;

/// The schedule of the requests.
pub(crate) struct Lockout {
    faults: Faults,
    since: Instant,
    wait: Duration,
    /// The number of addresses that were asked so far; they take turns.
    asked: usize,
}

impl Lockout {
    pub(crate) fn new(faults: Faults) -> Self {
        Self { faults, since: Instant::now(), wait: WAIT_MIN, asked: 0 }
    }

    /// Whether a voter or the leader has been missing for so long that the next round is due.
    pub(super) fn is_due(&mut self, shared: &NodeState) -> bool {
        let may_change = shared.metrics.governance.consented.get() > ClusterVersion::FIRST.0.into();
        let is_whole = shared.voters_up() >= shared.members.voters() && shared.leader().is_some();
        if is_whole || !may_change {
            (self.since, self.wait) = (Instant::now(), WAIT_MIN);
        }
        self.since.elapsed() >= self.wait
    }

    /// Asks the next addresses, with both of this replica's keys during a rotation.
    pub(super) fn ask(
        &mut self,
        identity: &Identity,
        directory: &PeerDirectory,
        mesh: &PeerMeshHandle,
        home: &HomeHandle,
    ) {
        (self.since, self.wait) = (Instant::now(), WAIT_MAX.min(2 * self.wait));
        let mut peers = directory.peers();
        peers.remove(&identity.member.id);
        let entries: Vec<_> = peers.into_values().flatten().collect();
        let next = replica_keys::next_key(&identity.home).ok().flatten().map(Arc::new);
        for _ in 0..ASKED_MAX.min(entries.len()) {
            let entry = &entries[self.asked % entries.len()];
            self.asked += 1;
            // Signed links prove themselves. Unsigned ones are only as good as the key of their sender.
            let expected = (!self.faults.replicas_may_lie()).then_some(entry.key);
            for key in [&identity.key].into_iter().chain(&next) {
                let home = home.clone();
                let done = move |file: Option<_>| {
                    file.into_iter().for_each(|file| home.send(HomeEvent::Fetched(file)));
                };
                mesh.fetch_members_file((entry.address.clone(), expected), Arc::clone(key), done);
            }
        }
    }
}
