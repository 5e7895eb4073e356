//! Stops reading from a client or peer that causes too much useless work, for as long as its [`Debts`] say.
//!
//! QUIC's flow control then stops the sender, and the data that it has sent waits in a window of limited size. No other
//! client or peer has to wait.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::time::Instant;

use conclave_consensus::host::{Debts, Offence};
use conclave_crypto::PublicKey;
use conclave_protocol::types::ReplicaId;

use super::counters::Count;
use super::limits::Throttle;

/// The budgets of all clients, or of all peers.
#[derive(Debug, Default)]
pub struct AbuseBudget {
    debts: Mutex<Debts<Instant>>,
    /// The keys of each peer, as the mesh knows them; empty in the budgets of clients.
    peers: Mutex<BTreeMap<ReplicaId, Vec<PublicKey>>>,
    held_back: Count,
    warnings: Throttle,
}

impl AbuseBudget {
    /// Charges the key's holder for an offence.
    pub fn spend(&self, key: &PublicKey, offence: Offence) {
        self.lock().charge(key, offence, Instant::now());
    }

    /// Charges a peer for an offence, whichever of its keys it uses.
    pub(crate) fn spend_peer(&self, peer: ReplicaId, offence: Offence) {
        self.peers.lock().get(&peer).into_iter().flatten().for_each(|key| self.spend(key, offence));
    }

    pub(super) fn set_peers(&self, mut peers: BTreeMap<ReplicaId, Vec<PublicKey>>) {
        for keys in peers.values_mut() {
            keys.sort_unstable();
            keys.dedup();
        }
        *self.peers.lock() = peers;
    }

    /// Until when the key's holder is throttled, if it is.
    pub(crate) fn throttled_until(&self, key: &PublicKey) -> Option<Instant> {
        self.lock().throttled_until(key, Instant::now())
    }

    /// Waits until the key's holder is not throttled any more.
    pub(super) async fn regained(&self, key: &PublicKey) {
        while let Some(again) = self.throttled_until(key) {
            self.held_back.add(1);
            if let Some(others) = self.warnings.pass() {
                let ms = again.saturating_duration_since(Instant::now()).as_millis();
                tracing::warn!(%key, ms, others, "client or peer throttled: not reading its connections");
            }
            tokio::time::sleep_until(again.into()).await;
        }
    }

    /// How often a connection was not read for a while.
    pub(super) fn held_back(&self) -> u64 {
        self.held_back.get()
    }

    fn lock(&self) -> MutexGuard<'_, Debts<Instant>> {
        self.debts.lock()
    }
}
