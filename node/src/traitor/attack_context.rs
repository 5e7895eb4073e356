//! What every attack works with, whichever engine the traitor runs.

use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::membership::Genesis;
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

/// The means of an attack: the traitor's key, the limits of its cluster, and a source of random numbers.
pub struct AttackContext {
    /// The traitor's own id.
    pub id: ReplicaId,
    pub(super) key: Arc<SecretKey>,
    pub(super) cluster: Digest,
    pub(super) timeout_ms: u64,
    pub(super) window: u64,
    pub(super) interval: u64,
    state: u64,
    pub(super) last: Vec<u8>,
}

impl AttackContext {
    /// Makes the context of an attack by this replica.
    #[must_use]
    pub fn new(id: ReplicaId, key: Arc<SecretKey>, genesis: &Genesis, seed: u64) -> Self {
        let limits = &genesis.limits;
        let (timeout_ms, window) = (limits.view_change_timeout_ms, limits.window);
        let interval = limits.checkpoint_interval.max(1);
        let cluster = genesis.cluster();
        Self { id, key, cluster, timeout_ms, window, interval, state: seed | 1, last: Vec::new() }
    }

    /// xorshift64: quality does not matter here.
    pub(super) fn random(&mut self) -> u64 {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        self.state
    }

    pub(super) fn below(&mut self, limit: u64) -> u64 {
        self.random() % limit.max(1)
    }

    pub(super) fn vote(&self, kind: u8, statement: Statement) -> Vote {
        let signature = self.key.sign(&statement.covered(&self.cluster, kind));
        Vote { statement, signature }
    }
}
