//! The properties of a cluster in which nothing fails: changes pause writes only briefly, clients hear of the new voters
//! without asking, and the leader has a lease.

use super::World;
use crate::check::goals::{CHANGES_QUICKLY, CLIENTS_FOLLOW};
use crate::client::Client;
use crate::engine::Simulated;
use crate::node::Node;
use conclave_protocol::protocols::EngineKind;

/// The longest time for which a change may keep the ledger from growing while a request waits, microseconds.
const PAUSE_MAX: u64 = 300_000;

/// The longest time for which a client may lag behind the voters, microseconds.
const NEWS_MAX: u64 = 700_000;

impl<E: Simulated> World<E> {
    /// Reports a ledger that has stood for too long since the first change, while a request waited.
    pub(super) fn watch_pauses(&mut self) {
        let chronicle = &self.fabric.chronicle;
        let waits = self.clients.iter().filter_map(Client::writes_since).min();
        let Some(since) = waits.filter(|_| chronicle.governance.pending_count > 0) else { return };
        if self.fabric.now > since.max(chronicle.grew_at) + PAUSE_MAX {
            let what = format!("no block for {} ms, and nothing has failed", PAUSE_MAX / 1000);
            self.report(CHANGES_QUICKLY, what);
        }
    }

    /// Reports a cluster with Raft that ends its rest without ever having had a lease, so that each read costs a round of heartbeats.
    pub(super) fn watch_lease(&mut self) {
        let has_lease = |node: &Node<E>| {
            let until_ms = node.process.as_ref().map_or(0, |process| process.lease_until_ms);
            until_ms > node.monotonic_ms(&self.fabric)
        };
        self.had_lease |= self.nodes.iter().any(has_lease);
        let term = self.nodes.iter().filter_map(Node::status).map(|status| status.view).max();
        // A leader that began to hand over has no lease for the rest of its term. A change of members can make it begin.
        let is_due =
            E::PROTOCOL == EngineKind::Raft && self.changing.is_none() && term > self.handed_over;
        if self.done && is_due && !self.had_lease {
            self.report("a leader at rest has a lease", "no replica had one".to_owned());
        }
    }

    /// Reports a client that has not known the newest voters for too long.
    pub(super) fn watch_clients(&mut self) {
        let Some(informed_at) = self.changing.as_mut().and_then(|it| it.informed_at.as_mut())
        else {
            return;
        };
        let (now, voters) = (self.fabric.now, self.fabric.chronicle.voters());
        for (client, at) in self.clients.iter().zip(informed_at) {
            if client.members().eq(voters.iter().map(|voter| voter.id.0)) {
                *at = now;
            } else if now > *at + NEWS_MAX {
                let what = format!("c{} misses a change for {} ms", client.index, NEWS_MAX / 1000);
                self.fabric.checks.report(CLIENTS_FOLLOW, what, now);
            }
        }
    }
}
