//! Findings about decisions that have left work to do: a switch, a recovery, a lower limit.

use super::{Cluster, Finding, Severity, names};

/// Reports replicas that do not reply, and without whose consent the cluster has switched.
pub(super) fn left_behind(cluster: &Cluster<'_>) -> Option<Finding> {
    let mut left = cluster.silent();
    left.retain(|row| cluster.reported(|it| it.left_behind.get(&row.member.id).copied()).is_some());
    let version = cluster.reported(|it| it.cluster_version).filter(|_| !left.is_empty())?;
    Some(Finding {
        severity: Severity::Impaired,
        condition: "left-behind",
        problem: format!(
            "The cluster switched to version {version} without the consent of {}.",
            names(left)
        ),
        advice: format!(
            "Unless its operator has consented since, it halts at every start: install this release there, run \
             `conclave-node consent {version}`, and start it."
        ),
    })
}

/// Reports a recovery whose keys are not all written.
pub(super) fn recovery(cluster: &Cluster<'_>) -> Option<Finding> {
    let proposal = cluster.reported(|it| it.unfinished_recovery)?.to_string();
    Some(Finding {
        severity: Severity::Impaired,
        condition: "recovery-unfinished",
        problem: format!(
            "The recovery of proposal {proposal:.12} has passed, but its keys are not all written, and no application can be deployed."
        ),
        advice: "Unless it is running, an owner runs `conclave recover FILE`, which goes on where it stopped.".into(),
    })
}

/// Reports keys that were written before `key_bytes_max` was lowered below their length.
pub(super) fn long_keys(cluster: &Cluster<'_>) -> Option<Finding> {
    let bytes = cluster.reported(|it| it.long_key_bytes)?;
    Some(Finding {
        severity: Severity::Impaired,
        condition: "keys-above-limit",
        problem: format!(
            "The ledger has a key of {bytes} bytes, which is above key_bytes_max, so no request can name it."
        ),
        advice:
            "Raise the limit again with `conclave propose limit`, at least until such keys are deleted."
                .into(),
    })
}
