//! The properties of changes in a run in which nothing fails: writes pause only briefly, and clients hear of the new
//! voters without asking.

use super::World;
use crate::client::Client;
use crate::engine::Simulated;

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
            self.report("writes pause briefly", what);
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
                self.fabric.checks.report("clients follow changes", what, now);
            }
        }
    }
}
