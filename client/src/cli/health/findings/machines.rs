//! Findings about the machines that replicas run on: clocks, disks and kernels.

use conclave_client_lib::internal::ReplicaStatus;
use conclave_config::date;
use conclave_crypto::quic::transport_limits::REPLICA_SOCKET_BUFFER;
use conclave_protocol::types::Timestamp;

use super::{Cluster, Finding, Severity, name, names};

/// The least difference between clocks that is reported. Synchronized clocks differ by less, and
/// the alert in `ops/alerts.yml` begins at the same value. Milliseconds.
const CLOCK_MS: u64 = 2_000;

/// Reports replicas whose clocks differ from those of others.
pub(super) fn clocks(cluster: &Cluster<'_>) -> Vec<Finding> {
    let finding = |row: &ReplicaStatus| {
        let id = row.member.id;
        let mut told: Vec<(i64, &ReplicaStatus)> = Vec::new();
        let mut compared = 0;
        for (other, _) in cluster.answers() {
            let ahead = other.details.as_ref().and_then(|it| it.clock_ahead_ms.get(&id).copied());
            compared += usize::from(ahead.is_some());
            told.extend(ahead.filter(|ms| ms.unsigned_abs() > CLOCK_MS).map(|ms| (ms, other)));
        }
        // A single replica may lie, or its own clock may be the wrong one. In a large cluster several may be wrong.
        if told.len() < cluster.sizes.f_plus_one() || told.len() * 2 <= compared {
            return None;
        }
        told.sort_by_key(|(ms, _)| *ms);
        let (ms, _) = told[told.len() / 2];
        let way = if ms > 0 { "ahead" } else { "behind" };
        let seconds = ms.unsigned_abs() / 1000;
        let others = names(told.iter().map(|(_, other)| *other));
        Some(Finding {
            severity: Severity::Impaired,
            condition: "clock",
            problem: format!(
                "The clock of {} is {seconds} s {way}, according to {others}.",
                name(row)
            ),
            advice: "Synchronize it, as chrony does.".into(),
        })
    };
    cluster.rows.iter().filter_map(finding).collect()
}

/// Reports that the ledger's time is in the future, by the clocks of f+1 voters.
pub(super) fn ledger_time(cluster: &Cluster<'_>) -> Option<Finding> {
    let ahead = cluster.rows.iter().filter_map(|row| row.details.as_ref()?.ledger_ahead_ms);
    let mut ahead = Vec::from_iter(ahead);
    ahead.sort_unstable();
    let ahead_ms = ahead.into_iter().nth_back(cluster.sizes.f_plus_one() - 1)?;
    Some(Finding {
        severity: Severity::Impaired,
        condition: "ledger-time-ahead",
        problem: format!(
            "The ledger's time is in the future until {}, so checkpoints come only every checkpoint_interval blocks, and proofs and \
             snapshots lag.",
            date(Timestamp(cluster.now_ms.saturating_add(ahead_ms)))
        ),
        advice: "If the clocks are behind, correct them. If they were ahead before, wait, or write until the next checkpoint is due.".into(),
    })
}

/// Reports replicas that cannot prune.
pub(super) fn snapshots(cluster: &Cluster<'_>) -> Option<Finding> {
    cluster.saying(|it| it.snapshot_lacks_space).map(|full| Finding {
        severity: Severity::Impaired,
        condition: "snapshot-lacks-space",
        problem: format!("The disk of {full} is too full for a pruning snapshot, so its blocks are not pruned."),
        advice: "Free some space there before the ledger fills the rest; the replica's log says how much.".into(),
    })
}

/// Reports replicas whose disks are nearly full.
pub(super) fn disks(cluster: &Cluster<'_>) -> Option<Finding> {
    cluster.saying(|it| it.disk_low).map(|low| Finding {
        severity: Severity::Impaired,
        condition: "disk-low",
        problem: format!("The disk is nearly full where {low} has its data."),
        advice: "Free some space there: a replica stops when its disk is full.".into(),
    })
}

/// Reports followers that had less than they acknowledged to a leader.
pub(super) fn lost_entries(cluster: &Cluster<'_>) -> Option<Finding> {
    let is_reported = |row: &&ReplicaStatus| {
        let details = cluster.rows.iter().filter_map(|other| other.details.as_ref());
        let reports = details.filter(|it| it.lost_entries.contains(&row.member.id));
        reports.count() >= cluster.sizes.f_plus_one()
    };
    let reported: Vec<_> = cluster.rows.iter().filter(is_reported).collect();
    (!reported.is_empty()).then(|| Finding {
        severity: Severity::Notice,
        condition: "lost-entries",
        problem: format!(
            "{} lost acknowledged entries, which the leader had to send again.",
            names(reported)
        ),
        advice: "Find out whether data was restored from a copy there, or the disk ignores fsync: either can lose acknowledged writes.".into(),
    })
}

/// Reports replicas whose kernels give sockets too small buffers.
pub(super) fn socket_buffers(cluster: &Cluster<'_>) -> Option<Finding> {
    let small = |row| {
        let row: &ReplicaStatus = row;
        Some((row.details.as_ref()?.small_socket_buffers?, row))
    };
    let small: Vec<_> = cluster.rows.iter().filter_map(small).collect();
    let least = small.iter().map(|(bytes, _)| bytes).min()?;
    let limit = REPLICA_SOCKET_BUFFER;
    Some(Finding {
        severity: Severity::Notice,
        condition: "socket-buffers",
        problem: format!(
            "Packets are lost under load where the kernel gives sockets only {least} bytes: {}.",
            names(small.iter().map(|(_, row)| *row))
        ),
        advice: format!(
            "Run `sysctl -w net.core.rmem_max={limit} net.core.wmem_max={limit}` there, and start the replica again."
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{details, found, healthy, said};
    use crate::cli::health::status::tests::row;

    #[test]
    fn a_clock_is_wrong_when_more_than_one_replica_says_so() {
        let mut rows = healthy(1000);
        rows[0].details = details(r#"{"clock_ahead_ms":{"1":3,"2":-3600000}}"#);
        assert_eq!(found(&rows).0, Vec::<&str>::new());
        rows[1].details = details(r#"{"clock_ahead_ms":{"0":-3,"2":-3600400}}"#);
        // Replica 2, whose own clock is wrong, is the only one to report the clocks of replicas 0
        // and 1.
        rows[2].details = details(r#"{"clock_ahead_ms":{"0":3600000,"1":3600000}}"#);
        let (conditions, text) = found(&rows);
        assert_eq!(conditions, ["clock"]);
        assert!(
            text.starts_with("The clock of acme (2) is 3600 s behind, according to acme"),
            "{text}"
        );
    }

    #[test]
    fn two_wrong_clocks_do_not_put_the_blame_on_three_right_ones() {
        let ahead = |id: u16| if id < 2 { 60_000 } else { 0 };
        let replica = |id| {
            let peers = (0..5).filter(|peer| *peer != id);
            let clocks: Vec<_> =
                peers.map(|peer| format!(r#""{peer}":{}"#, ahead(peer) - ahead(id))).collect();
            let mut row = row(id, Some(128));
            said(&mut row).peers_up = 4;
            row.details = details(&format!(r#"{{"clock_ahead_ms":{{{}}}}}"#, clocks.join(",")));
            row
        };
        let (conditions, text) = found(&(0..5).map(replica).collect::<Vec<_>>());
        assert_eq!(conditions, ["clock", "clock"], "{text}");
        assert!(!text.contains("behind"), "{text}");
    }

    #[test]
    fn the_ledgers_time_is_in_the_future_when_more_than_one_replica_says_so() {
        let mut rows = healthy(1000);
        rows[0].details = details(r#"{"ledger_ahead_ms":999999999999}"#);
        assert_eq!(found(&rows).0, Vec::<&str>::new());
        rows[1].details = details(r#"{"ledger_ahead_ms":86400000}"#);
        let (conditions, text) = found(&rows);
        assert_eq!(conditions, ["ledger-time-ahead"]);
        assert!(text.contains("until 1970-01-02"), "{text}");
    }

    #[test]
    fn a_disk_without_room_is_named() {
        let mut rows = healthy(1000);
        rows[3].details = details(r#"{"disk_low":true}"#);
        let (conditions, text) = found(&rows);
        assert_eq!(conditions, ["disk-low"]);
        assert!(text.contains("acme (3)"), "{text}");
    }

    #[test]
    fn small_socket_buffers_are_a_notice_with_the_command_that_mends_them() {
        let mut rows = healthy(1000);
        for row in &mut rows {
            row.details = details(r#"{"small_socket_buffers":212992}"#);
        }
        let (conditions, text) = found(&rows);
        assert_eq!(conditions, ["socket-buffers"]);
        assert!(text.contains("212992") && text.contains("rmem_max=8388608"), "{text}");
    }
}
