//! Knows the list of seals on this replica's disk, and the connections whose clients hear of its changes.

use super::announcing::Announce;
use crate::clients::frames::seal_wire::SealAnnouncement;
use crate::execution::executor::Executor;
use crate::execution::state_machine::StateMachine;
use crate::execution::storage::Storage;
use conclave_crypto::mistake;
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// Shared by the thread that accepts connections and the ledger's owner.
pub(super) struct SealAnnouncer<C>(Mutex<State<C>>);

struct State<C> {
    /// `None` while this replica cannot vouch for its ledger.
    current: Option<SealAnnouncement>,
    followers: BTreeSet<C>,
}

impl<C: Copy + Ord> SealAnnouncer<C> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(State { current: None, followers: BTreeSet::new() }))
    }

    /// Announces later changes to this connection, and returns the frame that announces the present list.
    pub(super) fn follow(&self, connection: C) -> Option<Vec<u8>> {
        let mut state = self.0.lock();
        state.followers.insert(connection);
        state.current.as_ref().map(SealAnnouncement::encode)
    }

    pub(super) fn down(&self, connection: C) {
        self.0.lock().followers.remove(&connection);
    }

    /// Notes the ledger's list, and returns its announcement if that is new.
    pub(super) fn update<S: Storage, M: StateMachine>(
        &self,
        executor: &Executor<S, M>,
        rejoining: bool,
    ) -> Option<Announce<C>> {
        // Such a replica may have lost a change that it had announced.
        let may_have_forgotten = rejoining
            || executor.is_fetching()
            || executor.diverged().is_some()
            || executor.is_disputed();
        let current = (!may_have_forgotten).then(|| SealAnnouncement::of(executor.registry()));
        let mut state = self.0.lock();
        let before = std::mem::replace(&mut state.current, current);
        if before == current || (before.is_some() && mistake!("seal-change-unannounced")) {
            return None;
        }
        Some(Announce { frame: current?.encode(), to: state.followers.iter().copied().collect() })
    }
}
