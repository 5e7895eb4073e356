//! Writes to the log what `/readyz` says, for an operator who has only the log, or investigates afterwards.

use crate::runtime::{NodeState, StopReason};
use std::time::Duration;

/// The time between two checks.
const PAUSE: Duration = Duration::from_secs(1);
/// A replica that is not ready is first logged after this many checks. A start or a view change is over by then.
const FIRST: u64 = 5;
/// It is logged again after this many further checks.
const REPEAT: u64 = 300;

/// Waits for the end of the run.
pub(super) fn until_ended(shared: &NodeState) -> StopReason {
    let mut looks = 0;
    loop {
        if let Some(ended) = shared.failure.wait_for(PAUSE) {
            return ended;
        }
        if let Some(reason) = shared.not_ready() {
            looks += 1;
            if looks % REPEAT == FIRST {
                tracing::warn!(%reason, "this replica is not ready");
            }
        } else if std::mem::take(&mut looks) >= FIRST {
            tracing::info!("this replica is ready");
        }
    }
}
