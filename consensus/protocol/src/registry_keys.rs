//! The keys of those rows of the registry that a client can have proven.

use super::types::ClientId;

/// The prefix of the entries of clients.
pub const CLIENT: &[u8] = b"client/";

/// The prefix of the lists of each application's deployments.
pub const DEPLOYED: &[u8] = b"deployed/";

/// The key of the row with the prefixes of all applications' events.
pub const EVENT_PREFIXES: &[u8] = b"event-prefixes";

/// The prefix of the organizations of revoked clients.
pub const FORMER_CLIENT: &[u8] = b"former-client/";

/// The key of a client's entry.
#[must_use]
pub fn client_key(client: &ClientId) -> Vec<u8> {
    row_key(CLIENT, client.as_bytes())
}

/// The key of a revoked client's organization.
#[must_use]
pub fn former_client_key(client: &ClientId) -> Vec<u8> {
    row_key(FORMER_CLIENT, client.as_bytes())
}

/// The key of a row under a prefix.
#[must_use]
pub fn row_key(prefix: &[u8], rest: &[u8]) -> Vec<u8> {
    [prefix, rest].concat()
}

/// The key of the row in [`Table::Registry`](super::table::Table::Registry) that lists each [`DeployRun`](crate::applications::DeployRun) of this application.
#[must_use]
pub fn deployed_key(application: &str) -> Vec<u8> {
    row_key(DEPLOYED, application.as_bytes())
}
