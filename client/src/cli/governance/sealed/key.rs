//! `conclave sealed key`, which gives a client its organization's encryption keys.

use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::sealing::HandedOut;
use conclave_config::client_key::Passphrase;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::encryption_keys;
use conclave_config::home::ownership::KeepOwner;
use conclave_config::program::command_line::on_disk;
use conclave_config::shell_word;
use serde_json::json;
use std::path::PathBuf;

use crate::cli::common::Common;
use crate::cli::governance::ask;
use crate::cli::output::{Failure, Format, note, print_json, warn};

#[derive(Debug, Args)]
pub(super) struct Key {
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
}

impl Key {
    pub(super) async fn run(self, client: &Client, common: &Common) -> Result<(), Failure> {
        let files = self.hand_out(client).await?;
        if common.format(Format::Simple) == Format::Json {
            return print_json(&json!({"files": files}));
        }
        Ok(())
    }

    /// As [`Self::write`], and tells the user what follows from that.
    pub(super) async fn hand_out(&self, client: &Client) -> Result<Vec<String>, Failure> {
        let (Self { out, public, .. }, files) = (self, self.write(client).await?);
        let named = Vec::from_iter(files.iter().map(|it| shell_word(it))).join(" and ");
        note(&format!(
            "whoever has {named} reads all that is sealed for your organization; keep it as secret as a client's key"
        ));
        match self.settings()? {
            None => note(&format!(
                "{} is not a client's home, so no client has the key until you copy all these files into its home",
                shell_word(out)
            )),
            Some(it) if public.is_empty() && it.public_prefixes.is_empty() => note(
                "that home now withholds every value outside a seal; if it also writes public ones, run this again with --public PREFIX",
            ),
            Some(_) => {}
        }
        Ok(files.iter().map(|it| it.to_string_lossy().into_owned()).collect())
    }

    /// Writes the keys, and returns their files.
    pub(super) async fn write(&self, client: &Client) -> Result<Vec<PathBuf>, Failure> {
        let Self { out, public, .. } = self;
        let settings = self.settings()?;
        let file = out.join(format!("{}N", encryption_keys::FILE_PREFIX));
        let given = self.passphrase_from.as_deref().map(Passphrase::read_new);
        let passphrase = given
            .or_else(|| self.passphrase.then(|| Passphrase::for_new_key(&file)))
            .transpose()?;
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
        Ok(files)
    }

    /// The settings of the client; `None` if the directory is not its home.
    pub(super) fn settings(&self) -> Result<Option<ClientConfig>, Failure> {
        match ClientConfig::load(&self.out) {
            Err(error) if !self.public.is_empty() => Err(Failure::invalid(format!(
                "--public needs a client's home, and otherwise you list the prefixes in public_prefixes of its client.toml: {error}"
            ))),
            loaded => Ok(loaded.ok()),
        }
    }
}
