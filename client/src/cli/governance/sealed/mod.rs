//! `conclave sealed`: prefixes whose values only chosen organizations can read.

mod continuing;
mod generations;
mod inputs;
mod list;
mod partners;
mod recipient;

use clap::{Args, Subcommand};
use conclave_client_lib::Client;
use conclave_client_lib::sealing::HandedOut;
use conclave_config::client_key::Passphrase;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::ownership::KeepOwner;
use conclave_config::home::{encryption_keys, seals_file};
use conclave_config::program::command_line::on_disk;
use conclave_config::{ExitCode, shell_word};
use conclave_crypto::Digest;
use serde_json::json;
use std::path::{Path, PathBuf};

use super::ask;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, note, print, print_json, warn};
use generations::{Add, Create, Remove, Renew};
pub(in crate::cli) use inputs::wrap_as_json;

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
    Key {
        /// The client's home, or a directory whose files you copy there
        #[arg(long, value_name = "DIR", value_parser = on_disk())]
        out: PathBuf,
        /// Encrypts the key with a passphrase from the terminal, or from the file that CONCLAVE_PASSPHRASE_FILE names
        #[arg(long)]
        passphrase: bool,
        /// Takes the passphrase from the first line of this file; the key of a home that has a passphrase always gets that one
        #[arg(long, value_name = "FILE", conflicts_with = "passphrase")]
        passphrase_from: Option<PathBuf>,
        /// Lets that home send plain values under this prefix, which it otherwise withholds once it has the key; may be repeated
        #[arg(long, value_name = "PREFIX")]
        public: Vec<String>,
    },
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
                Action::Key { out, passphrase, passphrase_from, public } => {
                    hand_out(client, &out, (passphrase, passphrase_from), &public, common).await
                }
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

async fn hand_out(
    client: &Client,
    out: &Path,
    (encrypts, passphrase_from): (bool, Option<PathBuf>),
    public: &[String],
    common: &Common,
) -> Result<(), Failure> {
    let settings = match ClientConfig::load(out) {
        Err(error) if !public.is_empty() => {
            return Err(Failure::invalid(format!(
                "--public needs a client's home, and otherwise you list the prefixes in public_prefixes of its client.toml: {error}"
            )));
        }
        loaded => loaded.ok(),
    };
    let file = out.join(format!("{}N", encryption_keys::FILE_PREFIX));
    let given = passphrase_from.as_deref().map(Passphrase::read_new);
    let passphrase =
        given.or_else(|| encrypts.then(|| Passphrase::for_new_key(&file))).transpose()?;
    let _owner = KeepOwner::of(out);
    let HandedOut { files, disputed, .. } =
        client.hand_out(out, passphrase.as_ref()).await.map_err(ask::explain)?;
    if let Some(settings) = settings.as_ref().filter(|_| !public.is_empty()) {
        settings.add_public_prefixes(public)?;
    }
    for prefix in disputed {
        warn(&format!(
            "that home remembers other recipients of {prefix:?} than this one, as after a restore or a takeover, and keeps them; if it \
             cannot write there, have the sealing owner confirm the fingerprint, and run `conclave sealed accept`"
        ));
    }
    if common.format(Format::Simple) == Format::Json {
        return print_json(
            &json!({"files": Vec::from_iter(files.iter().map(|it| it.to_string_lossy()))}),
        );
    }
    let files = Vec::from_iter(files.iter().map(|it| shell_word(it))).join(" and ");
    note(&format!(
        "whoever has {files} reads all that is sealed for your organization; keep it as secret as a client's key. Beside it, \
         {} has the recipients that this owner trusts",
        seals_file::FILE_NAME
    ));
    match settings {
        None => note(&format!(
            "{} is not a client's home, so no client has the key until you copy these files into its home",
            shell_word(out)
        )),
        Some(it) if public.is_empty() && it.public_prefixes.is_empty() => {
            note(
                "that home now withholds every value outside a seal; if it also writes public ones, run this again with --public PREFIX",
            );
        }
        Some(_) => {}
    }
    Ok(())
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
