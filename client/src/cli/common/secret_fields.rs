//! The options for the secret fields of an application's input.

use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::secret_fields::Wrap;
use conclave_config::shell_word;
use std::path::Path;

use super::sealed_for::SealedFor;

/// The options with which a caller names the secret fields of its input, and their readers.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SecretFields {
    /// Encrypts every field of this name for the readers of --sealed-for; may be repeated. With NAME.* it encrypts each item or entry
    #[arg(long, value_name = "FIELD", requires_all = ["about", "readers"])]
    pub(crate) wrap: Vec<String>,
    /// The subject that the application expects in the envelopes, such as the id of an auction; it is public
    #[arg(long, value_name = "TEXT", requires = "wrap", allow_hyphen_values = true)]
    pub(crate) about: Option<String>,
    /// The sealed prefix whose recipients can read the envelopes [default: OWN/FIRST-READER/]
    #[arg(long, value_name = "PREFIX", requires = "wrap")]
    pub(crate) under: Option<String>,
    #[command(flatten)]
    pub(crate) sealed_for: SealedFor,
    /// Sends the input even if a secret field has a plain value, which every organization can then read
    #[arg(long, conflicts_with_all = ["wrap", "readers"])]
    pub(crate) public_input: bool,
}

impl SecretFields {
    /// The client that keeps to them.
    pub(crate) fn apply(&self, client: Client) -> Client {
        if self.public_input {
            return client.with_public_input();
        }
        if self.wrap.is_empty() {
            return self.sealed_for.apply(client);
        }
        let about = self.about.clone().unwrap_or_default();
        let wrap = Wrap::new(&self.wrap, about, &self.sealed_for.readers);
        client.with_wrap(self.under.iter().fold(wrap, Wrap::under))
    }
}

/// Tells the user of the command line how to wrap a field.
pub(crate) fn remedy(field: &str) -> String {
    format!("add --wrap {} --about SUBJECT --sealed-for ORGANIZATION", shell_word(Path::new(field)))
}
