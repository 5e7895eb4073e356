//! Finds the sealed prefixes that this home should be able to use but cannot, and those that a replaced key or an expelled
//! organization can still read.

use conclave_client_lib::sealing::{Generation, Recipient, Seals};
use conclave_client_lib::{Client, ClientError, ErrorKind};
use conclave_config::home::seals_file::SealsFile;
use conclave_protocol::governance::{Organization, Overview};

use super::caps;
use super::findings::{Finding, Severity};
use crate::cli::common::Common;

/// The most prefixes that are named. A missing key is usually missing for all.
const FINDINGS_MAX: usize = 3;

/// The findings for a client's home. The cluster has to be able to answer a read.
pub(super) async fn check(common: &Common) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let (Ok(home), Ok(client)) = (common.home(), common.connect()) {
        let published = SealsFile::load(home.config.directories()[0], home.cluster)
            .map_or(0, |it| it.published_number);
        // The findings so far hold even if the cluster stops replying.
        let _ = tokio::time::timeout(client.timeout(), examine(&client, published, &mut findings))
            .await;
        client.close().await;
    }
    findings
}

/// `published` is the number of the last key that the home has published.
async fn examine(
    client: &Client,
    published: u32,
    findings: &mut Vec<Finding>,
) -> Result<(), ClientError> {
    let seals = client.announced_list().await?;
    if seals.prefixes.is_empty() && published == 0 {
        return Ok(());
    }
    let Ok(overview) = client.overview().await else { return Ok(()) };
    let Some(own) = organization_of(client, &overview).await? else { return Ok(()) };
    if published > 0
        && client.seals().await?.newest_key(&own).is_none_or(|it| it.number < published)
    {
        findings.push(Finding {
            severity: Severity::Impaired,
            condition: "published-key-lost",
            problem: format!("The ledger lacks key {published} of {own}, as after a restore, so partners can still seal for the key that it replaced."),
            advice: "Run `conclave sealed recipient --next` again.".to_owned(),
        });
    }
    findings.extend(caps::of_seals(&seals, &own));
    for prefix in seals.prefixes.iter().map(|seal| seal.prefix.as_bytes()) {
        let generation = client.generation(prefix).await?;
        let Some(generation) =
            generation.filter(|it| it.recipients().any(|it| it.organization == own))
        else {
            continue;
        };
        findings.extend(caps::of_generations(&generation));
        findings.extend(unwanted_reader(&generation, &own, &seals, &overview));
        match client.check_can_seal(prefix).await {
            Err(error) if error.kind() == ErrorKind::Sealed => findings.push(Finding {
                severity: Severity::Impaired,
                condition: "sealed-prefix-unusable",
                problem: format!("This home of {own} cannot use the {error}."),
                advice: String::new(),
            }),
            other => other?,
        }
        if findings.iter().filter(|it| it.severity != Severity::Notice).count() >= FINDINGS_MAX {
            break;
        }
    }
    Ok(())
}

/// Finds an expelled recipient, or a replaced key of which this organization is the holder or the sealer.
fn unwanted_reader(
    generation: &Generation,
    own: &str,
    seals: &Seals,
    overview: &Overview,
) -> Option<Finding> {
    let Generation { prefix, organization: sealer, .. } = generation;
    let holds = |it: &Organization| {
        it.covers(prefix.as_bytes())
            || it.prefixes.iter().any(|own| own.starts_with(prefix.as_bytes()))
    };
    // Nobody can write under the own prefix of an organization that has left.
    overview.governance.organizations.values().find(|it| holds(it))?;
    let is_expelled = |name: &str| overview.governance.former_names.contains(name);
    let is_replaced = |it: &&Recipient| {
        (sealer == own || it.organization == own)
            && (seals.has_replaced(it) || !overview.is_owner_in(it.owner, &it.organization))
    };
    let (condition, reader) = match generation.recipients().find(|it| is_expelled(&it.organization))
    {
        Some(it) => ("expelled-recipient-reads", format!("{} was expelled, but", it.organization)),
        None => {
            let old = generation.recipients().find(is_replaced)?;
            let what = if seals.has_replaced(old) { "its" } else { "the owner that made its" };
            (
                "replaced-key-reads",
                format!("{} has replaced {what} key {}, which", old.organization, old.number),
            )
        }
    };
    let advice = if is_expelled(sealer) {
        "An owner whose organization holds the prefix has to run `conclave sealed create --take-over`.".to_owned()
    } else {
        format!("An owner of {sealer} has to run `conclave sealed renew`.")
    };
    let problem = format!("{reader} still reads all that is written under {prefix:?}.");
    Some(Finding { severity: Severity::Impaired, condition, problem, advice })
}

/// The organization of this client or owner.
pub(super) async fn organization_of(
    client: &Client,
    overview: &Overview,
) -> Result<Option<String>, ClientError> {
    if let Some(entry) = client.entry_of(client.key()).await? {
        return Ok(Some(entry.organization));
    }
    let is_own = |name: &&String| overview.is_owner_in(client.key(), name);
    Ok(overview.governance.organizations.keys().find(is_own).cloned())
}
