//! Finds out whether the ledger has lost blocks that were proven to this home.

use conclave_client_lib::internal::{ReplicaStatus, proven_height};

use super::findings::{Finding, Severity};
use crate::cli::common::Common;

/// The finding for a ledger that went back. The cluster has to be able to answer a read.
pub(super) async fn check(rows: &[ReplicaStatus], common: &Common) -> Option<Finding> {
    let home = common.home_of_client_or_node().ok()?;
    let proven = proven_height(&home);
    let client = common.connect().ok()?;
    if !rows.iter().any(|row| row.status.as_ref().is_ok_and(|it| it.height >= proven)) {
        // The status may just be older than the home's last write. Only a linearizable read can tell.
        let _ = client.get(&[0]).await;
    }
    client.close().await;
    client.ledger_went_back().map(|loss| Finding {
        severity: Severity::Impaired,
        condition: "ledger-went-back",
        problem: format!("By this home's record, {loss}."),
        advice: String::new(),
    })
}
