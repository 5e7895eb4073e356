//! Executes the operations of governance from cluster version 4 on.

use super::{Executor, store_motions};
use crate::overlay::BlockView;
use crate::registry::{Registry, stored_generation};
use crate::state_machine::StateMachine;
use crate::storage::{Storage, TableReader};
use conclave_crypto::mistake;
use conclave_protocol::authorize::Sender;
use conclave_protocol::governance;
use conclave_protocol::governance::extended::{Denial, Operation, Reply};
use conclave_protocol::kv::limits::ANSWER_BYTES_MAX;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{RequestPosition, Timestamp};

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Executes a request with the tag of extended governance, and returns its result. That may have `bytes_max` bytes.
    pub(super) fn govern_extended(
        &mut self,
        view: &mut BlockView<'_, S>,
        sender: &Sender,
        request: &SignedRequest,
        (position, timestamp): (RequestPosition, Timestamp),
        bytes_max: usize,
    ) -> Result<Vec<u8>, StorageError> {
        let (key, is_full) = (request.key().client, bytes_max < ANSWER_BYTES_MAX);
        Ok(match request.operations().and_then(|it| self.decode_extended(it)) {
            None => Reply::Denied(Denial::Malformed).encode(),
            Some(Operation::AddGeneration(signed)) => {
                let block = (position.height, timestamp);
                self.registry.add_generation(view, (key, &signed), block, &self.cluster)?.encode()
            }
            Some(Operation::PublishKey(signed)) => self
                .registry
                .publish_key(view, (key, &signed), position.height, &self.cluster)
                .encode(),
            Some(Operation::AddLimitedClient(client)) => {
                let added = (request.digest(), &*client);
                self.registry.add_limited_client(view, (key, sender), added, timestamp)?.encode()
            }
            // The proposer's vote may be the only one needed.
            Some(Operation::Propose(motion)) => {
                let reply = if is_full {
                    governance::Reply::Denied(governance::Denial::BlockFull)
                } else if store_motions::is_recovering(view)? {
                    governance::Reply::Denied(governance::Denial::RecoveryUnfinished)
                } else {
                    self.registry.propose_extended(
                        view,
                        (key, sender),
                        (request.digest(), &motion),
                        timestamp,
                    )
                };
                self.run_if_approved(view, reply, (key, position, timestamp))?.encode()
            }
            Some(_) if is_full => Reply::Denied(Denial::BlockFull).encode(),
            Some(read) => self.read_extended(&*view, &read)?.encode(),
        })
    }

    /// Reads an operation; `None` if it is malformed, or of a later version than the cluster's.
    pub(super) fn decode_extended(&self, operations: &[u8]) -> Option<Operation> {
        Operation::decode(operations).filter(|it| {
            self.configuration().has(it.since()) || mistake!("version-5-before-switch")
        })
    }

    /// Runs an operation that [only reads](Operation::is_read).
    pub(super) fn read_extended(
        &self,
        state: &dyn TableReader,
        read: &Operation,
    ) -> Result<Reply, StorageError> {
        Ok(match read {
            Operation::ListSeals => Reply::Seals(self.registry.seals().clone()),
            Operation::ShowGeneration { prefix, number } => {
                let found = stored_generation(state, prefix, *number)?.map(Box::new);
                found.map_or(Reply::Denied(Denial::UnknownGeneration), Reply::Generation)
            }
            Operation::CheckPrefix { prefix, organization } => {
                let checked = self.registry.check_new_prefix(state, prefix, organization)?;
                checked.map_or_else(Reply::Denied, |()| Reply::Done)
            }
            Operation::ListProposals => {
                Reply::Proposals(self.registry.extended_proposals().clone())
            }
            Operation::ListEventPrefixes => {
                Reply::EventPrefixes(self.registry.event_prefixes().clone())
            }
            Operation::ShowKey(organization) => {
                Reply::Key(Registry::published_key(state, organization)?)
            }
            Operation::ListCallable(clients) if clients.len() <= governance::CLIENTS_PER_PAGE => {
                let limited = |key| Some((key, self.registry.callable_by(&key)?.clone()));
                Reply::Callable(clients.iter().copied().filter_map(limited).collect())
            }
            Operation::ListCallable(_)
            | Operation::AddGeneration(_)
            | Operation::Propose(_)
            | Operation::PublishKey(_)
            | Operation::AddLimitedClient(_) => Reply::Denied(Denial::Malformed),
        })
    }
}
