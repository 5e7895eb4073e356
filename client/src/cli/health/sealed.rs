//! Finds the sealed prefixes that this home should be able to use but cannot, and those that a replaced key can still read.

use conclave_client_lib::client::Client;
use conclave_client_lib::error::{ClientError, ErrorKind};
use conclave_client_lib::sealing::{Generation, Recipient};
use conclave_consensus::execution::governance::Overview;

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
    let Some(own) = organization_of(client).await? else { return Ok(()) };
    for prefix in seals.prefixes.iter().map(|seal| seal.prefix.as_bytes()) {
        let generation = client.generation(prefix).await?;
        let Some(generation) =
            generation.filter(|it| it.recipients().any(|it| it.organization == own))
        else {
            continue;
        };
        let Generation { prefix: name, organization: sealer, .. } = &generation;
        let is_concerned = |it: &&Recipient| *sealer == own || it.organization == own;
        if let Some(old) =
            generation.recipients().filter(is_concerned).find(|it| seals.has_replaced(it))
        {
            findings.push(Finding {
                severity: Severity::Impaired,
                condition: "replaced-key-reads",
                problem: format!("{} has replaced its key {}, which still reads all that is written under {name:?}.", old.organization, old.number),
                advice: format!("An owner of {sealer} has to run `conclave sealed add` with the new recipient file."),
            });
        }
        match client.check_can_seal(prefix).await {
            Err(error) if error.kind() == ErrorKind::Sealed => findings.push(Finding {
                severity: Severity::Impaired,
                condition: "sealed-prefix-unusable",
                problem: format!("This home of {own} cannot use the {error}."),
                advice: String::new(),
            }),
            other => other?,
        }
        if findings.len() >= FINDINGS_MAX {
            break;
        }
    }
    Ok(())
}

/// The organization of this client or owner.
async fn organization_of(client: &Client) -> Result<Option<String>, ClientError> {
    if let Some(entry) = client.entry_of(client.key()).await? {
        return Ok(Some(entry.organization));
    }
    let Ok(Overview { governance, configuration, .. }) = client.overview().await else {
        return Ok(None);
    };
    let is_own =
        |name: &&String| governance.is_owner_in(&configuration.members, client.key(), name);
    Ok(governance.organizations.keys().find(is_own).cloned())
}
