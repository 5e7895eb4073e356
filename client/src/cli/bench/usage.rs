//! The resources that the replicas and this client have used, from the replicas' status and from the system.

use conclave_client_lib::Client;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for the replicas' status. They answer within milliseconds, and under load
/// within the time of a batch.
const PATIENCE: Duration = Duration::from_secs(2);

/// The resources that the replicas and this client had used at one moment.
#[derive(Debug, Default, Clone)]
pub(super) struct UsageSample {
    replicas: BTreeMap<ReplicaId, Counters>,
    pub(super) client_cpu_ns: Option<u64>,
    /// The highest view that f+1 replicas have reached, so that one replica's claim is not enough.
    pub(super) view: Option<u64>,
    /// The resident memory of the replica that has most.
    pub(super) rss_bytes_max: Option<u64>,
}

/// Counters of one replica, or sums over all of them.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Counters {
    pub(super) cpu_us: u64,
    pub(super) fsyncs: u64,
    pub(super) bytes_sent: u64,
}

impl UsageSample {
    /// Asks every replica; those that do not answer are left out.
    pub(super) async fn read(client: &Client) -> Self {
        let rows = client.status(PATIENCE).await.unwrap_or_default();
        let statuses = || rows.iter().filter_map(|row| row.status.as_ref().ok());
        let views = statuses().map(|status| changes_of_leader(&status.engine)).collect();
        let view = reached_by(views, client.epochs().members().sizes().f_plus_one());
        let rss_bytes_max = statuses().map(|status| status.rss_bytes).max();
        let replicas = rows.iter().filter_map(|row| {
            let status = row.status.as_ref().ok()?;
            let counters = Counters {
                cpu_us: status.cpu_us,
                fsyncs: status.fsyncs,
                bytes_sent: status.bytes_sent,
            };
            Some((row.member.id, counters))
        });
        Self { replicas: replicas.collect(), client_cpu_ns: own_cpu_ns(), view, rss_bytes_max }
    }

    /// The sum of what the replicas used between `self` and `after`; `None` if one is missing or
    /// was restarted in between.
    pub(super) fn used(&self, after: &Self) -> Option<Counters> {
        if self.replicas.is_empty() || !self.replicas.keys().eq(after.replicas.keys()) {
            return None;
        }
        let mut sum = Counters::default();
        for (before, after) in self.replicas.values().zip(after.replicas.values()) {
            // A replica that lies may claim any number.
            let add = |sum: u64, after: u64, before| sum.checked_add(after.checked_sub(before)?);
            sum.cpu_us = add(sum.cpu_us, after.cpu_us, before.cpu_us)?;
            sum.fsyncs = add(sum.fsyncs, after.fsyncs, before.fsyncs)?;
            sum.bytes_sent = add(sum.bytes_sent, after.bytes_sent, before.bytes_sent)?;
        }
        Some(sum)
    }
}

/// A number that grows with each change of view. Rounds begin again with each block, so the failed ones count instead.
fn changes_of_leader(engine: &EngineStatus) -> u64 {
    if engine.takes_turns() { engine.view_changes } else { engine.view }
}

/// The highest view that at least `replicas` of these views have reached.
fn reached_by(mut views: Vec<u64>, replicas: usize) -> Option<u64> {
    views.sort_unstable();
    views.get(views.len().checked_sub(replicas)?).copied()
}

/// CPU time of this process.
pub(super) fn own_cpu_ns() -> Option<u64> {
    conclave_system::usage::cpu_time()?.as_nanos().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_of_cpu_times_that_overflows_is_left_out() {
        let usage = |cpu_us: [u64; 2]| {
            let counters = |cpu_us| Counters { cpu_us, ..Counters::default() };
            let replicas = (0..).map(ReplicaId).zip(cpu_us.map(counters)).collect();
            UsageSample { replicas, ..UsageSample::default() }
        };
        let used = |after| usage([1, 2]).used(&usage(after)).map(|sum| sum.cpu_us);
        assert_eq!(used([4, 7]), Some(8));
        assert_eq!(used([u64::MAX, u64::MAX]), None);
    }

    #[test]
    fn one_replica_that_claims_a_higher_view_is_not_a_view_change() {
        assert_eq!(reached_by(vec![3, 900, 3, 3], 2), Some(3));
        assert_eq!(reached_by(vec![4, 3, 4], 2), Some(4));
        assert_eq!(reached_by(vec![4], 2), None);
    }
}
