//! The properties of changes in a run in which nothing fails: writes pause only briefly, and clients hear of the new
//! voters without asking.

use super::World;
use crate::client::Client;
use crate::engine::Simulated;

/// The longest time for which a change may keep the ledger from growing while a request waits, microseconds.
const PAUSE_MAX: u64 = 300_000;

impl<E: Simulated> World<E> {
    /// Reports a ledger that has stood for too long since the first change, while a request waited.
    pub(super) fn watch_pauses(&mut self) {
        let chronicle = &self.fabric.chronicle;
        let waits = self.clients.iter().filter_map(Client::writes_since).min();
        let Some(since) = waits.filter(|_| chronicle.governance.pending_count > 0) else { return };
        if self.fabric.now > since.max(chronicle.grew_at) + PAUSE_MAX {
            let what = format!("no block for {} ms, and nothing has failed", PAUSE_MAX / 1000);
            self.report("writes pause briefly", what);
        }
    }

    /// Whether every client knows the newest voters.
    pub(super) fn clients_have_followed(&self) -> bool {
        let voters = || self.fabric.chronicle.voters().iter().map(|voter| voter.id.0);
        self.clients.iter().all(|client| client.members().eq(voters()))
    }
}
