//! `conclave init`: a client or owner makes its key, its join file and its home.

use clap::Args;
use conclave_config::client_key::KeySource;
use conclave_config::genesis::assemble::fingerprint;
use conclave_config::home::client_home::{self, ClientOptions};
use conclave_config::home::members_file::MembersFile;
use conclave_config::{ExitCode, genesis, shell_word};
use serde_json::json;
use std::path::{Path, PathBuf};

use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, note, print, print_json};

/// Arguments of `init`.
#[derive(Debug, Args)]
#[command(after_help = "\
--home names the directory to make. The key can be used once an admin or owner has added its join file, \
HOME/client.join, with `conclave clients add`. Standard output gets the public key.")]
pub(crate) struct Init {
    /// The cluster's genesis file, from somebody you trust
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// The organization to which the key belongs
    #[arg(long, value_name = "NAME")]
    organization: String,
    /// A members file, if the replicas have changed since the genesis
    #[arg(long, value_name = "FILE")]
    members: Option<PathBuf>,
    /// Makes a key that can only become an owner, so that nobody can register it as a client first
    #[arg(long)]
    owner: bool,
    /// Makes the home of this key, and no new key: a backup, or the public key file of a key in ssh-agent
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Encrypts the new key with a passphrase from the terminal, or from the file that CONCLAVE_PASSPHRASE_FILE names
    #[arg(long, conflicts_with = "key")]
    passphrase: bool,
}

pub(super) fn key_source(file: Option<&Path>, passphrase: bool) -> KeySource<'_> {
    match file {
        Some(file) => KeySource::File(file),
        None if passphrase => KeySource::NewWithPassphrase,
        None => KeySource::New,
    }
}

impl Init {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let home = common.given_home().ok_or_else(|| {
            Failure::new(ExitCode::Usage, "give the directory to make with --home DIR")
        })?;
        let genesis = &genesis::load(&self.genesis)?;
        let members = self.members.map(|path| MembersFile::load(path, genesis)).transpose()?;
        let (members, organization) = (&members.unwrap_or_default(), &self.organization);
        let key = key_source(self.key.as_deref(), self.passphrase);
        let options = ClientOptions { genesis, members, organization, key, only_owner: self.owner };
        let join = client_home::create(home, &options)?.value;
        let (file, cluster) = (home.join(client_home::JOIN_FILE_NAME), genesis.cluster());
        match common.format(Format::Simple) {
            Format::Json => print_json(&json!({
                "key": join.key,
                "organization": join.organization,
                "join_file": file.to_string_lossy(),
                "cluster": cluster,
            }))?,
            Format::Simple | Format::Table if self.key.is_some() => {
                note(&format!(
                    "made the key's home for the cluster with the fingerprint {}",
                    fingerprint(&cluster)
                ));
                print(format!("{}\n", join.key).as_bytes())?;
            }
            Format::Simple | Format::Table => {
                let whom = if self.owner {
                    "an owner who proposes it, or to the replica's operator".to_owned()
                } else {
                    format!("an admin or owner of {}", join.organization)
                };
                note(&format!(
                    "made a key and a home for the cluster with the fingerprint {}\n\
                     send {} to {whom}; it holds no secret",
                    fingerprint(&cluster),
                    shell_word(&file),
                ));
                print(format!("{}\n", join.key).as_bytes())?;
            }
        }
        Ok(ExitCode::Ok)
    }
}
