//! Writes to the log what `/readyz` says, for an operator who has only the log, or looks when it is over.

use crate::runtime::{Ended, Shared};
use std::time::Duration;

/// The time between two looks.
const PAUSE: Duration = Duration::from_secs(1);
/// The look at which a replica that is not ready is first logged. A start or a view change is over by then.
const FIRST: u64 = 5;
/// The looks after which it is logged again.
const REPEAT: u64 = 300;

/// Waits for the end of the run.
pub(super) fn until_ended(shared: &Shared) -> Ended {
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
