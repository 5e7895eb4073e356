//! The option `--sealed-for` of the commands that send values.

use clap::Args;
use conclave_client_lib::Client;
use conclave_config::genesis::join_file::organization_name;

/// The readers that a writer has named.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SealedFor {
    /// Sends a value only if it is sealed, and for no others than your organization and this one; repeat it for several. The input of an application needs such an envelope, and its other fields stay public
    #[arg(long = "sealed-for", value_name = "ORGANIZATION", value_parser = organization_name)]
    pub(crate) readers: Vec<String>,
}

impl SealedFor {
    /// The client that keeps to them.
    pub(crate) fn apply(&self, client: Client) -> Client {
        if self.readers.is_empty() { client } else { client.with_sealed_for(&self.readers) }
    }
}
