//! `doctor` gives no all-clear while a critical alert fires.

use super::tests::{details, healthy, said};
use super::{Cluster, Severity, examine};
use crate::cli::health::status::tests::row;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_crypto::Digest;
use conclave_protocol::dispute::Dispute;
use conclave_protocol::evidence::{Accusation, Subject};
use conclave_protocol::message::Checkpoint;
use conclave_protocol::protocols::Protocol;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};

const ALERTS: &str = include_str!("../../../../../ops/alerts.yml");

fn critical_alerts() -> impl Iterator<Item = &'static str> {
    let rules = ALERTS.split("- alert: ").skip(1);
    rules.filter(|rule| rule.contains("severity: critical")).filter_map(|rule| rule.lines().next())
}

/// The status of replica 3 while this alert fires for it alone, and the finding that has to follow.
fn while_firing(alert: &str) -> (ReplicaStatus, &'static str) {
    let saying = |json| {
        let mut row = healthy(9).remove(3);
        row.details = details(json);
        row
    };
    match alert {
        "ConclaveReplicaDown" | "ConclaveReplicaMissing" | "ConclaveNoFaultTolerated" => {
            (row(3, None), "replica-unreachable")
        }
        "ConclaveQuorumLost" => (saying(r#"{"disconnected":[0,1]}"#), "partly-connected"),
        "ConclaveNoProgress" | "ConclaveStalled" => (
            saying(r#"{"stalled_ms":91000,"not_ready":"requests have waited"}"#),
            "replica-not-ready",
        ),
        "ConclaveLedgerDisputed" => {
            let mut row = saying(r#"{"not_ready":"the ledger is disputed"}"#);
            let checkpoint = Checkpoint {
                epoch: Epoch(0),
                height: Sequence(8),
                header: Digest::ZERO,
                state_root: Digest::ZERO,
            };
            row.details.as_mut().unwrap().dispute =
                Some(Dispute { checkpoint, others: Vec::new() });
            (row, "replica-not-ready")
        }
        "ConclaveLedgerDiffers" => (saying(r#"{"ledger_differences":1}"#), "ledger-replaced"),
        "ConclaveSnapshotLacksSpace" => {
            (saying(r#"{"snapshot_lacks_space":true}"#), "snapshot-lacks-space")
        }
        "ConclaveArchiveStopped" => {
            (saying(r#"{"archive":{"trouble":"it is full"}}"#), "archive-stopped")
        }
        "ConclaveEvidence" => {
            let mut row = saying("{}");
            let subject = Subject { view: View(0), sequence: Sequence(7) };
            let (culprit, epoch) = (ReplicaId(2), Epoch(0));
            said(&mut row).accusations.push(Accusation {
                culprit,
                epoch,
                kind: 2,
                unfounded: false,
                subject,
            });
            (row, "evidence")
        }
        _ => panic!("{alert} is critical; give doctor a finding for it, and name that here"),
    }
}

fn troubles(rows: &[ReplicaStatus], learners: &[ReplicaStatus]) -> Vec<&'static str> {
    let (sizes, protocol) = (Faults::Byzantine.of(4), Protocol::Pbft);
    let findings =
        examine(&Cluster { rows, learners, sizes, protocol, window: Some(256), now_ms: 0 })
            .findings;
    findings.iter().filter(|it| it.severity != Severity::Notice).map(|it| it.condition).collect()
}

#[test]
fn each_critical_alert_has_a_finding() {
    assert!(critical_alerts().any(|alert| alert == "ConclaveLedgerDiffers"));
    for alert in critical_alerts() {
        let (mut rows, (row, condition)) = (healthy(9), while_firing(alert));
        rows[3] = row;
        assert!(troubles(&rows, &[]).contains(&condition), "{alert}: {:?}", troubles(&rows, &[]));
    }
}

#[test]
fn the_alerts_about_a_ledger_have_their_findings_for_an_observer_too() {
    for alert in [
        "ConclaveLedgerDiffers",
        "ConclaveLedgerDisputed",
        "ConclaveEvidence",
        "ConclaveArchiveStopped",
        "ConclaveSnapshotLacksSpace",
    ] {
        let (observer, condition) = while_firing(alert);
        assert_eq!(troubles(&healthy(9), &[observer]), [condition]);
    }
}
