//! A renewal that waits for the call which it will share with others.

use conclave_protocol::kv::call::{LeaseId, Renewal, Revision};
use std::time::Instant;
use tokio::sync::oneshot;

use crate::call_failure::CallFailure;

/// One lease to renew, with the channel to the caller that waits for it.
#[derive(Debug)]
pub(crate) struct WaitingRenewal {
    pub(crate) lease: LeaseId,
    pub(crate) deadline: Instant,
    pub(crate) reply: oneshot::Sender<Result<(Renewal, Revision), CallFailure>>,
}
