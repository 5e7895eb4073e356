//! The executor's part in calls and revisions: it tells calls from transactions, starts the counter at the switch, and
//! keeps the changelog.

use super::Executor;
use crate::applications::refusal_of_trespass;
use crate::budget::BlockBudget;
use crate::calls::execute_call;
use crate::changelog::BlockChanges;
use crate::kv::CallContext;
use crate::overlay::BlockView;
use crate::revisions::Revisions;
use crate::state_machine::{Context, StateMachine};
use crate::storage::{Storage, WriteBatch};
use conclave_protocol::kv::call::Call;
use conclave_protocol::message::{Batch, BatchChange};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{RequestPosition, Sequence};
use std::sync::Arc;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// The revisions at the tip; `None` until the cluster has switched to version 2.
    #[must_use]
    pub fn revisions(&self) -> Option<Revisions> {
        self.changelog.revisions()
    }

    /// Deletes the blocks below `floor`, and before them their changes, which refer to them.
    pub fn prune(&mut self, floor: Sequence) -> Result<(), StorageError> {
        self.changelog.prune(&*self.storage, floor)?;
        self.reader.prune(floor)
    }

    /// Runs a client's call or transaction and returns its result. Before the switch a call is a malformed transaction.
    pub(super) fn run(
        &self,
        view: &mut BlockView<'_, S>,
        request: &Context<'_>,
        position: RequestPosition,
        work: &mut BlockBudget,
        operations: &[u8],
    ) -> Result<Vec<u8>, StorageError> {
        let closed = self.registry.closed_prefixes();
        if let Some(refusal) = refusal_of_trespass(closed, request.client, operations)
            .or_else(|| self.refusal_of_plain_value(request.client, operations))
        {
            return Ok(refusal);
        }
        let budget = work.begin(request.answer_bytes_max);
        let mut context = CallContext { request, position, budget };
        let result = if Call::is_in(operations) && self.rules().has_revisions {
            execute_call(view, &mut context, operations)?
        } else if self.rules().budgets_transactions {
            self.machine.execute(view, request, operations, Some(&mut context.budget))?
        } else {
            self.machine.execute(view, request, operations, None)?
        };
        work.end(&context.budget);
        Ok(result)
    }

    /// Starts the counter of revisions if this block has switched the cluster, and adds the block's changes to `write`.
    pub(super) fn write_changes(
        &mut self,
        view: &mut BlockView<'_, S>,
        write: &mut WriteBatch,
        height: Sequence,
        batch: &Arc<Batch>,
    ) -> Result<Option<Arc<BlockChanges>>, StorageError> {
        if !self.rules().has_revisions {
            return Ok(None);
        }
        let revisions = match Revisions::load(&*view)? {
            Some(revisions) => revisions,
            None if matches!(batch.change, Some(BatchChange::Version(_))) => {
                Revisions::start(view, height)?
            }
            None => return Err(Revisions::missing()),
        };
        let recording = view.take_recording();
        Ok(self.changelog.append(write, (height, batch), revisions, recording).map(Arc::new))
    }
}
