//! A state machine that stands in for applications, which the sequencer's cluster of version 1 cannot deploy.

use conclave_ledger::budget::Budget;
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::state_machine::{Context, StateMachine, StateView};
use conclave_protocol::applications::{Answer, Failure, Request};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;

/// The first block that has capacity for the application `echo`.
pub(crate) const FIRST_FREE: Sequence = Sequence(5);

/// The key-value store, with the application `echo`, which replies with its input, and `crowded`, which is always busy.
pub(super) struct StoreWithEcho;

impl StateMachine for StoreWithEcho {
    fn execute(
        &self,
        view: &mut dyn StateView,
        context: &Context<'_>,
        operations: &[u8],
        _: Option<&mut Budget>,
    ) -> Result<Vec<u8>, StorageError> {
        let reply = match Request::decode(operations).map(|it| (it.application, it.json)) {
            Some(("echo", _)) if context.height < FIRST_FREE => Err(Failure::Busy),
            Some(("echo", "0")) => Err(Failure::Refused("größer als 0\n".to_owned())),
            Some(("echo", json)) => Ok(json.to_owned()),
            Some(("crowded", _)) => Err(Failure::Busy),
            Some(_) | None => return KeyValueStore.execute(view, context, operations, None),
        };
        Ok(Answer { writes: Vec::new(), reply }.encode())
    }
}
