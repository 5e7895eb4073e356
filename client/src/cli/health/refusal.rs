//! Explains why the replicas refuse this home's key. The handshake gives no reason, but the home does.

use conclave_client_lib::internal::{ReplicaStatus, proven_height};

use super::findings::{Finding, Severity, names};
use crate::cli::common::Common;

/// The finding for a key that most of the running replicas do not know.
pub(super) fn explain(rows: &[ReplicaStatus], common: &Common) -> Option<Finding> {
    let refuses = |row: &&ReplicaStatus| row.unknown_key;
    if rows.iter().filter(refuses).count() <= rows.iter().filter(|row| row.status.is_ok()).count() {
        return None;
    }
    let home = common.home_of_client_or_node().ok()?;
    let was_accepted = home.entry.is_some() || proven_height(&home).0 > 0;
    let silent = names(rows.iter().filter(|row| row.status.is_err() && !refuses(row)));
    let (cause, advice) = if common.node_home().is_some() {
        (
            "the others do not know this replica's key".to_owned(),
            "It has not been admitted, was removed, or has a key from before a rotation; `/readyz` says more.",
        )
    } else if was_accepted {
        (
            "this key was revoked, or is no longer an owner".to_owned(),
            "Ask an owner of your organization.",
        )
    } else if silent.is_empty() {
        (
            "the cluster does not know this key".to_owned(),
            "A client has to be added with `conclave clients add`. An owner is known once all operators have consented and \
             its node has named it; `conclave doctor` with a node's home shows both.",
        )
    } else {
        (
            format!("the cluster does not know this key yet, and there is no reply from {silent}"),
            "A new cluster registers its owners only when all replicas run, so start those. A client has to be added with \
             `conclave clients add`.",
        )
    };
    Some(Finding {
        severity: Severity::Unreachable,
        condition: "client-refused",
        problem: format!("Nothing can be written from here: {cause}."),
        advice: advice.into(),
    })
}
