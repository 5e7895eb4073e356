//! Finds the sealed prefixes that this home should be able to use, and cannot.

use conclave_client_lib::client::Client;
use conclave_client_lib::error::{ClientError, ErrorKind};

use super::findings::{Finding, Severity};
use crate::cli::common::Common;

/// The most prefixes that are named. A missing key is usually missing for all.
const FINDINGS_MAX: usize = 3;

/// The findings for a client's home. The cluster has to be able to answer a read.
pub(super) async fn check(common: &Common) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Ok(client) = common.connect() {
        // The findings so far hold even if the cluster stops replying.
        let _ = tokio::time::timeout(client.timeout(), examine(&client, &mut findings)).await;
        client.close().await;
    }
    findings
}

async fn examine(client: &Client, findings: &mut Vec<Finding>) -> Result<(), ClientError> {
    let seals = client.announced_list().await?;
    if seals.prefixes.is_empty() {
        return Ok(());
    }
    let Some(own) = client.entry_of(client.key()).await? else { return Ok(()) };
    for prefix in seals.prefixes.iter().map(|seal| seal.prefix.as_bytes()) {
        let generation = client.generation(prefix).await?;
        if !generation
            .is_some_and(|it| it.recipients().any(|it| it.organization == own.organization))
        {
            continue;
        }
        match client.check_can_seal(prefix).await {
            Err(error) if error.kind() == ErrorKind::Sealed => findings.push(Finding {
                severity: Severity::Impaired,
                condition: "sealed-prefix-unusable",
                problem: format!("This client of {} cannot use the {error}.", own.organization),
                advice: String::new(),
            }),
            other => other?,
        }
        if findings.len() == FINDINGS_MAX {
            break;
        }
    }
    Ok(())
}
