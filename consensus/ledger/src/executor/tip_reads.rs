//! Reads that are not ordered and run on the state at the tip.

use super::Executor;
use super::governing::bounded;
use crate::budget::BlockBudget;
use crate::overlay::BlockView;
use crate::state_machine::{Context, StateMachine};
use crate::storage::Storage;
use conclave_application::Input;
use conclave_application::fuel::CALL_MAX;
use conclave_protocol::applications::{Inquiry, Request, RequestKind};
use conclave_protocol::governance::Operation;
use conclave_protocol::kv::Answer;
use conclave_protocol::kv::call::{Call, CallError, Reply};
use conclave_protocol::kv::limits::{BLOCK_ANSWER_BYTES_MAX, is_refused_by_full_block};
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ClientId, RequestPosition};
use conclave_protocol::{authorize, wire};

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Runs a read-only transaction or call, a query of an application, or a read of governance, at the tip.
    ///
    /// The answer is [`ReadOutcome::NotReadOnly`] if the transaction would change something, or if it needs the
    /// budget of a block, and [`ReadOutcome::Elsewhere`] if this ledger has diverged or does not know the client.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read(&self, client: &ClientId, operations: &[u8]) -> Result<ReadOutcome, StorageError> {
        self.read_metered(client, operations, &mut 0)
    }

    /// As [`Self::read`], and adds the fuel that an application used to `fuel`.
    pub fn read_metered(
        &self,
        client: &ClientId,
        operations: &[u8],
        fuel: &mut u64,
    ) -> Result<ReadOutcome, StorageError> {
        let Some(sender) = self.registry.sender(client).filter(|_| self.diverged.is_none()) else {
            return Ok(ReadOutcome::Elsewhere { leader: None });
        };
        let (height, timestamp) = (self.tip.height, self.tip.timestamp);
        let found = |answer| ReadOutcome::State(State { height, timestamp, answer });
        if self.is_governance(operations) {
            if let Some(read) = self.decode_extended(operations).filter(|it| it.is_read()) {
                return Ok(found(self.read_extended(&*self.storage, &read)?.encode()));
            }
            return Ok(match Operation::decode(operations) {
                Some(operation)
                    if operation.is_read() && self.configuration().has(operation.since()) =>
                {
                    found(bounded(&self.registry.show(&*self.storage, &operation)?))
                }
                Some(_) | None => ReadOutcome::NotReadOnly,
            });
        }
        let inquiry = Inquiry::decode(operations);
        if let Some(Inquiry::DryRun { application, input: Input::Call, .. }) = &inquiry
            && let Err(refusal) = authorize::call(self.registry.callable_by(client), application)
        {
            return Ok(found(wire::encode(&Answer::Refused(refusal))));
        }
        let (timed_query, timestamp) = match &inquiry {
            Some(Inquiry::Query { application, json, time }) => (
                Some(Request { kind: RequestKind::Query, application, json }),
                timestamp.max(*time),
            ),
            Some(inquiry) => {
                // It may take as long as the longest query, and gives way like one.
                *fuel += CALL_MAX;
                return Ok(found(self.advise((*client, &sender), inquiry)?.encode()));
            }
            None => (None, timestamp),
        };
        let client = match authorize::transaction(&sender) {
            Ok(client) => client,
            Err(refusal) => return Ok(found(wire::encode(&Answer::Refused(refusal)))),
        };
        let context = Context {
            height,
            timestamp,
            client,
            limits: &self.configuration().limits,
            answer_bytes_max: BLOCK_ANSWER_BYTES_MAX,
        };
        let mut view = BlockView::new(&*self.storage);
        let position = RequestPosition { height, index: 0 };
        if timed_query.is_some() || self.is_for_application(operations) {
            let request = timed_query.or_else(|| Request::decode(operations));
            if request.is_some_and(|request| request.kind == RequestKind::Call) {
                return Ok(ReadOutcome::NotReadOnly);
            }
            if self.absent_version().is_some() {
                return Ok(ReadOutcome::Elsewhere { leader: None });
            }
            let (answer, used) = self.invoke(&mut view, &context, position, request)?;
            *fuel += used;
            return Ok(found(answer.encode()));
        }
        let mut work = BlockBudget::of_a_read();
        // No ordered request has this position. At that of the last block's first one, a grant would choose the same lease.
        let position = RequestPosition { index: u32::MAX, ..position };
        let answer = self.run(&mut view, &context, position, &mut work, operations)?;
        let is_too_long = if Call::is_in(operations) {
            answer == Reply::encode(&Err(CallError::BlockFull))
        } else {
            is_refused_by_full_block(&answer)
        };
        let changes = view.into_overlay().into_writes().next().is_some();
        Ok(if changes || is_too_long { ReadOutcome::NotReadOnly } else { found(answer) })
    }
}
