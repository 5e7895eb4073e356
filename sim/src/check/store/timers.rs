//! Each replica has a timer for every lease of its ledger, which starts with the last renewal. Only a restart sets it back.
//!
//! One wrong timer seldom keeps a lease alive, because the other replicas end it.

use super::model::Model;
use super::{Broken, LEASE_TIMERS};
use conclave_consensus::execution::kv::call::LeaseId;
use conclave_consensus::execution::sessions::RequestPosition;
use std::collections::BTreeMap;

/// The first tick after a renewal may count so much time from before it.
const FIRST_TICK_MS: u64 = 500;

/// The time that each running process last gave each lease, with the lease's renewal then. Milliseconds.
#[derive(Default)]
pub(super) struct Timers(BTreeMap<(u16, LeaseId), (RequestPosition, u64)>);

impl Timers {
    /// A crash may lose some of the time that a replica has counted.
    pub(super) fn on_start(&mut self, replica: u16) {
        self.0.retain(|(of, _), _| *of != replica);
    }

    /// Judges the timer of a replica whose ledger is at the height of the model.
    pub(super) fn judge(
        &mut self,
        (replica, id): (u16, LeaseId),
        remaining_ms: Option<u64>,
        model: &Model,
        now: u64,
    ) -> Result<(), Broken> {
        let what = match (model.leases.get(&id), remaining_ms) {
            (None, None) => return Ok(()),
            (None, Some(_)) => "a timer for a lease that has ended".to_owned(),
            (Some(_), None) => "no timer".to_owned(),
            (Some(lease), Some(remaining_ms)) => {
                let before = self.0.insert((replica, id), (lease.renewal, remaining_ms));
                let before = before.filter(|(renewal, _)| *renewal == lease.renewal);
                let most_ms = before.map_or(lease.ttl_s * 1000, |(_, before_ms)| before_ms);
                // Clocks may run a tenth too fast.
                let counted_ms = (now - lease.sent) / 1000 * 11 / 10 + FIRST_TICK_MS;
                let least_ms = (lease.ttl_s * 1000).saturating_sub(counted_ms);
                if (least_ms..=most_ms).contains(&remaining_ms) {
                    return Ok(());
                }
                format!("{remaining_ms} ms left, and not {least_ms} to {most_ms}")
            }
        };
        Err((LEASE_TIMERS, format!("r{replica} has {what}: lease {id}")))
    }
}
