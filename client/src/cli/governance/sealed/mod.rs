//! `conclave sealed`: prefixes whose values only chosen organizations can read.

mod continuing;
mod generations;
mod inputs;
mod key;
mod list;
mod partners;
mod recipient;
mod setup;

use clap::{Args, Subcommand};
use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_crypto::Digest;
use serde_json::json;

use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, note, print, print_json};
use generations::{Add, Create, Remove, Renew};
pub(in crate::cli) use inputs::wrap_as_json;
use key::Key;
use setup::Setup;

/// Arguments of `sealed`.
#[derive(Debug, Args)]
#[command(after_help = "\
`list`, `accept` and `open` work with any home, and `wrap` with a client's. The others need an owner's, whose key must not be in ssh-agent.")]
pub(in crate::cli) struct Sealed {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Publishes your organization's key, seals a prefix for each partner, and gives your client the key; repeat it for partners that come later
    Setup(Setup),
    /// Prints your organization's recipient file, with which others seal a prefix for it; it holds no secret
    Recipient {
        /// Makes and publishes a new key first, and renews your seals with it, as you should after revoking a client
        #[arg(long)]
        next: bool,
    },
    /// Seals an empty prefix of your organization, for itself and these recipients; this cannot be undone
    Create(Create),
    /// Adds recipients to a prefix, or replaces their keys; they can read its past too
    Add(Add),
    /// Removes a recipient from a prefix; it can still read what was written before
    Remove(Remove),
    /// Gives all your organization's seals their recipients' newest keys, and removes expelled recipients
    Renew(Renew),
    /// Gives a client of your organization the key with which it reads and writes sealed values
    Key(Key),
    /// Lists the sealed prefixes with their recipients and fingerprints
    List,
    /// Encrypts a value for the recipients of a prefix, and prints the envelope that a call of an application can carry
    Wrap(inputs::Wrap),
    /// Copies JSON from standard input, and adds the field $opened to each envelope that this home can decrypt
    Open(inputs::Open),
    /// Trusts the recipients of a prefix again, after a takeover, a change of its owner's key, or a restore
    Accept {
        /// The prefix
        prefix: String,
        /// Its fingerprint, as its owner has told it to you
        fingerprint: String,
    },
}

impl Sealed {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = &common.connect()?;
        let act = async {
            match self.action {
                Action::Recipient { next } => recipient::run(client, next, common).await,
                Action::Create(create) => create.run(client, common).await,
                Action::Add(add) => add.run(client, common).await,
                Action::Remove(remove) => remove.run(client, common).await,
                Action::Renew(renew) => renew.run(client, common).await,
                Action::Key(key) => key.run(client, common).await,
                Action::Setup(setup) => setup.run(client, common).await,
                Action::Wrap(wrap) => wrap.run(client).await,
                Action::Open(open) => open.run(client).await,
                Action::List => list::run(client, common).await,
                Action::Accept { prefix, fingerprint } => {
                    accept(client, &prefix, &fingerprint, common).await
                }
            }
        };
        closing(client, Box::pin(act)).await.map(|()| ExitCode::Ok)
    }
}

async fn accept(
    client: &Client,
    prefix: &str,
    digits: &str,
    common: &Common,
) -> Result<(), Failure> {
    let fingerprint: Digest = digits.trim().to_ascii_lowercase().parse().map_err(|_| {
        Failure::invalid(
            "a fingerprint has 64 hexadecimal digits, as `conclave sealed list` prints it",
        )
    })?;
    client.accept_seal(prefix, fingerprint).await?;
    if let Some(accepted) = client.generation(prefix.as_bytes()).await? {
        let readers = Vec::from_iter(accepted.recipients().map(|it| &it.organization));
        note(&format!("what is written under {prefix:?} from now on can be read by {readers:?}"));
    }
    match common.format(Format::Simple) {
        Format::Json => print_json(&json!({"prefix": prefix, "fingerprint": fingerprint})),
        Format::Simple | Format::Table => print(b"OK\n"),
    }
}
