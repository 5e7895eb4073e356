//! Findings about the archives that replicas write.

use conclave_protocol::types::Timestamp;
use std::time::Duration;

use super::{Cluster, Finding, Severity, name, words};

/// An archive may lag by so much more than its `archive_minutes` without a finding.
const LATE_MS: u64 = 30 * 60_000;

/// Reports archives that have stopped or are far behind.
pub(super) fn behind(cluster: &Cluster<'_>) -> Vec<Finding> {
    let findings = cluster.details().filter_map(|(row, details)| {
        let archive = details.archive.as_ref()?;
        let lag_ms = archive.lag_ms(Timestamp(cluster.now_ms));
        let (condition, problem, advice) = match &archive.trouble {
            Some(trouble) if archive.cause.as_deref() == Some("restart") => (
                "archive-stopped",
                format!("The archive of {} has not begun: {}.", name(row), words(trouble)),
                "Restart the replica, after `conclave-node archive init` if the archive is new.",
            ),
            Some(trouble) => (
                "archive-stopped",
                format!("The archive of {} has stopped: {}.", name(row), words(trouble)),
                "It tries again by itself, and prunes nothing meanwhile. docs/operate/incidents.md has the remedy for each cause; removing `archive` from its node.toml lets it prune.",
            ),
            None if lag_ms > archive.interval_ms.saturating_add(LATE_MS) => (
                "archive-behind",
                format!("The archive of {} is {} behind.", name(row), humantime::format_duration(Duration::from_secs(lag_ms / 60_000 * 60))),
                "A new archive needs time for the old blocks. If the lag grows, its store or its link is too slow.",
            ),
            None => return None,
        };
        Some(Finding { severity: Severity::Impaired, condition, problem, advice: advice.into() })
    });
    findings.collect()
}
