//! The prefixes under which no client may write.

use conclave_client_lib::Client;
use conclave_protocol::version::ClusterVersion;

use crate::cli::output::Failure;

/// The prefixes of applications and their events.
pub(crate) async fn closed_prefixes(client: &Client) -> Result<Vec<String>, Failure> {
    let mut closed = Vec::new();
    if client.has_switched().await {
        closed.extend(client.applications().await?.0.into_values().map(|it| it.prefix));
    }
    if client.cluster_version() >= ClusterVersion::FOURTH {
        closed.extend(client.event_prefixes().await?.0.into_values());
    }
    Ok(closed)
}
