//! Each replica has a timer for every lease of its ledger, which starts with the last renewal. Only a restart sets it back.
//!
//! One wrong timer seldom keeps a lease alive, because the other replicas end it.

use super::model::Model;
use super::{Broken, LEASE_TIMERS};
use crate::check::Fact;
use conclave_protocol::kv::call::LeaseId;
use conclave_protocol::types::{RequestPosition, Sequence};
use std::collections::BTreeMap;

/// The first tick after a renewal may count so much time from before it.
const FIRST_TICK_MS: u64 = 500;

/// All that is known of the timers of the running processes.
#[derive(Default)]
pub(super) struct Timers {
    /// The remaining milliseconds that each replica last reported for each lease, with the lease's last renewal at that time.
    told: BTreeMap<(u16, LeaseId), (RequestPosition, u64)>,
    heights: BTreeMap<u16, Sequence>,
    /// The height from which each has last installed a state, and when. Microseconds.
    installed: BTreeMap<u16, (Sequence, u64)>,
}

impl Timers {
    pub(super) fn see(&mut self, fact: &Fact<'_>, now: u64) {
        match *fact {
            // A crash may lose some of the time that a replica has counted.
            Fact::Started { replica, .. } => {
                self.told.retain(|(of, _), _| *of != replica);
                self.heights.remove(&replica);
                self.installed.remove(&replica);
            }
            Fact::Executed { replica, executed } => {
                self.heights.insert(replica, executed.header.height);
            }
            Fact::Installed { replica, target } => {
                let before = self.heights.insert(replica, target.height());
                self.installed.extend(before.map(|height| (replica, (height, now))));
            }
            _ => {}
        }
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
                let before = self.told.insert((replica, id), (lease.renewal, remaining_ms));
                let before = before.filter(|(renewal, _)| *renewal == lease.renewal);
                let most_ms = before.map_or(lease.ttl_s * 1000, |(_, before_ms)| before_ms);
                let installed =
                    self.installed.get(&replica).filter(|it| it.0 < lease.renewal.height);
                let learned = installed.map_or(0, |it| it.1).max(lease.sent);
                // Clocks may run a tenth too fast.
                let counted_ms = (now - learned) / 1000 * 11 / 10 + FIRST_TICK_MS;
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
