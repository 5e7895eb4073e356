//! The options that say who may read the values that a command writes.

use clap::Args;
use conclave_client_lib::Client;

use super::sealed_for::SealedFor;

/// Either named readers, or everybody. With neither, the home's seals and public prefixes decide.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Visibility {
    #[command(flatten)]
    pub(crate) sealed_for: SealedFor,
    /// Sends a value that is under no seal although this home has an encryption key; every organization can read it
    #[arg(long, conflicts_with = "readers")]
    pub(crate) public: bool,
}

impl Visibility {
    /// The client that keeps to them.
    pub(crate) fn apply(&self, client: Client) -> Client {
        if self.public { client.with_public_prefix("") } else { self.sealed_for.apply(client) }
    }
}
