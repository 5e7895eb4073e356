//! The executor's part in leases: it counts replicas' votes, and tells their timers what a block did.

use super::Executor;
use crate::budget::BlockBudget;
use crate::kv::lease_records::Record;
use crate::leases::Electorate;
use crate::overlay::BlockView;
use crate::state_machine::StateMachine;
use crate::storage::Storage;
use conclave_protocol::kv::call::LeaseId;
use conclave_protocol::message::{RequestKey, SignedRequest};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The effects of one block on leases.
#[derive(Debug, Default)]
pub struct LeaseChanges {
    /// The leases that the block wrote; `None` for one that ended.
    pub records: Vec<(LeaseId, Option<Record>)>,
    /// The votes of this replica that the block executed.
    pub own_votes: Vec<RequestKey>,
    /// The number of keys that each replica's votes removed.
    deleted: BTreeMap<ReplicaId, u32>,
}

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// The replica that owns this ledger.
    pub fn replica(&self) -> ReplicaId {
        self.reader.unsigned_attestation().0
    }

    /// The effects of the last block on leases. A second call finds none.
    pub fn take_lease_changes(&mut self) -> LeaseChanges {
        std::mem::take(&mut self.lease_changes)
    }

    /// Executes a replica's request that has the tag of leases, and returns its result.
    pub(super) fn count_lease_vote(
        &mut self,
        view: &mut BlockView<'_, S>,
        voter: ReplicaId,
        request: &SignedRequest,
        height: Sequence,
        answer_bytes_max: usize,
    ) -> Result<Vec<u8>, StorageError> {
        if voter == self.replica() {
            self.lease_changes.own_votes.push(request.key());
        }
        let configuration = Arc::clone(self.configuration());
        let electorate =
            Electorate { configuration: &configuration, faults: self.reader.faults(), height };
        let deleted = self.lease_changes.deleted.entry(voter).or_default();
        let mut budget = BlockBudget::default().begin(answer_bytes_max);
        let vote = (voter, request.operations().unwrap_or_default());
        electorate.count(view, vote, deleted, &mut budget)
    }
}
