//! Knows the seals, versions and expulsions on this replica's disk, and the connections whose clients hear of their changes.

use super::announcing::Announce;
use conclave_crypto::mistake;
use conclave_ledger::executor::Executor;
use conclave_ledger::registry::Registry;
use conclave_ledger::state_machine::StateMachine;
use conclave_ledger::storage::Storage;
use conclave_protocol::frames::seal_wire::SealAnnouncement;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Shared by the thread that accepts connections and the ledger's owner.
pub(super) struct SealAnnouncer<C>(Mutex<SealAnnouncerState<C>>);

struct SealAnnouncerState<C> {
    /// `None` while this replica cannot vouch for its ledger.
    current: Option<SealAnnouncement>,
    /// Each connection, and whether it has the capability `InForce`.
    followers: BTreeMap<C, bool>,
}

impl<C: Copy + Ord> SealAnnouncer<C> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(SealAnnouncerState { current: None, followers: BTreeMap::new() }))
    }

    /// Announces later changes to this connection, and returns the frame that announces the present list.
    pub(super) fn follow(&self, connection: C, has_in_force: bool) -> Option<Vec<u8>> {
        let mut state = self.0.lock();
        state.followers.insert(connection, has_in_force);
        state.current.as_ref().map(|it| it.encode(has_in_force))
    }

    pub(super) fn down(&self, connection: C) {
        self.0.lock().followers.remove(&connection);
    }

    /// Notes the ledger's state, and returns its announcement if that is new, in both encodings.
    pub(super) fn update<S: Storage, M: StateMachine>(
        &self,
        executor: &Executor<S, M>,
        rejoining: bool,
    ) -> Option<[Announce<C>; 2]> {
        // Such a replica may have lost a change that it had announced.
        let may_have_forgotten = rejoining
            || executor.is_fetching()
            || executor.diverged().is_some()
            || executor.is_disputed();
        let (registry, mut state) = (executor.registry(), self.0.lock());
        if may_have_forgotten {
            state.current = None;
            return None;
        }
        let order =
            (registry.membership().epoch, registry.seals().changed, registry.in_force_order());
        let digests = (registry.membership_digest(), registry.seals_digest());
        if state
            .current
            .as_ref()
            .is_some_and(|it| (it.order(), (it.members, it.seals)) == (order, digests))
        {
            return None;
        }
        let current = seal_announcement(registry);
        if state.current.replace(current.clone()).is_some() && mistake!("seal-change-unannounced") {
            return None;
        }
        Some([false, true].map(|has_in_force| {
            let to = state.followers.iter().filter(|(_, it)| **it == has_in_force);
            Announce { frame: current.encode(has_in_force), to: to.map(|(it, _)| *it).collect() }
        }))
    }
}

/// The announcement of a ledger with this registry.
#[must_use]
pub fn seal_announcement(registry: &Registry) -> SealAnnouncement {
    SealAnnouncement {
        epoch: registry.membership().epoch,
        members: registry.membership_digest(),
        changed: registry.seals().changed,
        seals: registry.seals_digest(),
        in_force: Some(Arc::new(registry.in_force())),
    }
}
