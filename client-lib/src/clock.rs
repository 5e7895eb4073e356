//! This machine's wall clock.

use conclave_protocol::types::Timestamp;
use std::time::UNIX_EPOCH;

/// This machine's time, as the ledger counts it.
pub(crate) fn now() -> Timestamp {
    Timestamp(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64)
}
