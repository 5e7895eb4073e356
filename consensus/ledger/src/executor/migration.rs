//! What the switch to a cluster version writes into the state.
//!
//! The block of a switch has no requests, and the new rules hold from the block after it. A switch may skip versions,
//! and then makes the migration of each.

use super::{Executor, anchoring};
use crate::leases;
use crate::overlay::BlockView;
use crate::state_machine::StateMachine;
use crate::storage::Storage;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use conclave_protocol::version::ClusterVersion;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Brings the state from the version `before` to the one that the block at this height has put into force. The tip
    /// is still that block's parent.
    pub(super) fn migrate(
        &mut self,
        view: &mut BlockView<'_, S>,
        before: ClusterVersion,
        height: Sequence,
    ) -> Result<(), StorageError> {
        if before < ClusterVersion::THIRD && self.configuration().has(ClusterVersion::THIRD) {
            self.begin_version_3(view, height)?;
        }
        for version in [ClusterVersion::FOURTH, ClusterVersion::FIFTH] {
            if before < version && self.configuration().has(version) {
                self.registry.record_switch(view, version, height);
            }
        }
        Ok(())
    }

    fn begin_version_3(
        &mut self,
        view: &mut BlockView<'_, S>,
        height: Sequence,
    ) -> Result<(), StorageError> {
        self.registry.record_switch(view, ClusterVersion::THIRD, height);
        self.registry.record_versions_in_force(view, height);
        leases::count_by_organization(view)?;
        if let Some(parent) = self.anchor_of_tip() {
            anchoring::store_as_lowest(view, &parent);
        }
        Ok(())
    }
}
