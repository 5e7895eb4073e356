//! What a call on keys or on leases may use, and why it ends without effect.

use crate::budget::Budget;
use crate::state_machine::Context;
use conclave_protocol::kv::call::CallError;
use conclave_protocol::outcome::Refusal;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::RequestPosition;

/// The facts that a call may use, and its budget.
#[derive(Debug)]
pub(crate) struct CallContext<'a> {
    /// The block, the client and the limits.
    pub request: &'a Context<'a>,
    /// The request's place in the ledger.
    pub position: RequestPosition,
    /// The work that the call may still do.
    pub budget: Budget,
}

/// Why a call ends without effect.
#[derive(Debug)]
pub(crate) enum CallAbort {
    /// Every replica refuses it alike.
    Refused(CallError),
    /// This replica's storage failed.
    Storage(StorageError),
}

impl From<CallError> for CallAbort {
    fn from(error: CallError) -> Self {
        Self::Refused(error)
    }
}

impl From<Refusal> for CallAbort {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal.into())
    }
}

impl From<StorageError> for CallAbort {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}
