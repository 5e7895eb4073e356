//! Finds the clients of this home's organization that may write only some of its keys, but call every application in its name.

use conclave_client_lib::Client;
use conclave_client_lib::internal::is_confined;
use conclave_client_lib::text::shown;
use conclave_protocol::membership::ClientEntry;

use super::findings::{Finding, Severity};
use super::sealed::organization_of;
use crate::cli::common::Common;

/// The most clients that are named.
const NAMED_MAX: usize = 10;
/// The digits that are shown of a key.
const KEY_DIGITS: usize = 16;

/// The finding for a client's or owner's home. The cluster has to be able to answer a read.
pub(super) async fn check(common: &Common) -> Option<Finding> {
    let client = common.home().and_then(|_| common.connect()).ok()?;
    let found = tokio::time::timeout(client.timeout(), unlimited(&client)).await;
    client.close().await;
    let found = found.ok().flatten()?;
    let name = |entry: &ClientEntry| {
        let prefix = shown(&String::from_utf8_lossy(&entry.prefix), 80);
        format!("{:.KEY_DIGITS$} (prefix {prefix})", entry.key.to_string())
    };
    let mut names = Vec::from_iter(found.iter().take(NAMED_MAX).map(name));
    names
        .extend((found.len() > NAMED_MAX).then(|| format!("and {} more", found.len() - NAMED_MAX)));
    Some(Finding {
        // The ledger does not record whether `--all-calls` has granted this on purpose.
        severity: Severity::Notice,
        condition: "confined-client-calls-all",
        problem: format!(
            "These clients may write only some keys of {}, but call every application in its name: {}.",
            found.first()?.organization,
            names.join(", ")
        ),
        advice: "Unless you meant that, remove each and add it again with --calls or --no-calls, which need cluster version 5."
            .to_owned(),
    })
}

/// `None` if the cluster does not tell.
async fn unlimited(client: &Client) -> Option<Vec<ClientEntry>> {
    let (overview, consistency) =
        (client.overview().await.ok()?, client.consistency_of_inquiries());
    let own = organization_of(client, &overview).await.ok()??;
    let entries = client.clients_as(consistency).await.ok()?.into_iter().map(|row| row.entry);
    let mut found =
        Vec::from_iter(entries.filter(|it| {
            it.organization == own && is_confined(&overview, &own, it.role, &it.prefix)
        }));
    let keys = Vec::from_iter(found.iter().map(|it| it.key));
    let limits = client.callable_by(&keys, consistency).await.ok()?;
    found.retain(|it| !limits.contains_key(&it.key));
    Some(found)
}
