//! Finds the replicas that have executed a certified block without making a checkpoint there, as on another branch of a fork. Their
//! ledgers cannot be compared with the others.

use conclave_client_lib::internal::ReplicaStatus;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeSet;
use std::time::Duration;

use super::findings::{Cluster, Finding, Severity, names};
use super::verdict::reached_by_enough;
use crate::cli::common::{Common, STATUS_TIMEOUT, closing};

/// The time that a replica gets to finish a checkpoint which the others have certified.
const CHECKPOINT_TIME: Duration = Duration::from_secs(3);

/// Asks a second time if a checkpoint is missing, since it may only be late.
pub(super) async fn check(cluster: &Cluster<'_>, common: &Common) -> Option<Finding> {
    let statuses = cluster.rows.iter().filter_map(|row| row.status.as_ref().ok());
    let certified =
        Sequence(reached_by_enough(statuses.map(|it| it.engine.stable.0).collect(), cluster.sizes));
    let before = lacking(cluster.rows, certified);
    if before.is_empty() {
        return None;
    }
    tokio::time::sleep(CHECKPOINT_TIME).await;
    let client = common.connect_for_status().ok()?;
    let rows = closing(&client, client.status_from_afar(STATUS_TIMEOUT)).await.ok()?;
    let still = &before & &lacking(&rows, certified);
    let who = names(rows.iter().filter(|row| still.contains(&row.member.id)));
    (!still.is_empty()).then(|| Finding {
        severity: Severity::Impaired,
        condition: "ledger-not-compared",
        problem: format!("The ledger of {who} has no checkpoint at block {certified}, which the others have certified."),
        advice: "It is very slow, or on another branch of a fork; `conclave-node ledger diff` tells.".into(),
    })
}

fn lacking(rows: &[ReplicaStatus], certified: Sequence) -> BTreeSet<ReplicaId> {
    let lacks = |row: &&ReplicaStatus| {
        let own =
            Vec::from_iter(row.details.iter().flat_map(|it| &it.checkpoints).map(|it| it.height));
        row.status.as_ref().is_ok_and(|status| status.height >= certified)
            && own.first().is_some_and(|oldest| *oldest < certified)
            && !own.contains(&certified)
    };
    rows.iter().filter(lacks).map(|row| row.member.id).collect()
}
