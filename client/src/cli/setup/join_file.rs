//! `conclave join-file`: an organization adds its owner, its first client and its prefix to its replica's join file.

use clap::Args;
use conclave_config::genesis::assemble::fingerprint;
use conclave_config::home::first_homes;
use conclave_config::home::members_file::MembersFile;
use conclave_config::{ExitCode, genesis, shell_word};
use conclave_protocol::governance::FirstKeys;
use serde_json::{Value, json};
use std::path::PathBuf;

use super::init::key_source;
use crate::cli::common::Common;
use crate::cli::governance::prefixes::oddity;
use crate::cli::output::{Failure, Format, Table, note, print, print_json, warn};

/// Arguments of `join-file`.
#[derive(Debug, Args)]
#[command(
    after_help = "Run it away from the server. A home that has a key keeps it, so the command can be repeated."
)]
pub(crate) struct JoinFile {
    /// The join file of your replica, which is completed in place
    file: PathBuf,
    /// The keys that your organization may write start with this
    #[arg(long, value_name = "PREFIX")]
    prefix: String,
    /// The owner's home
    #[arg(long, default_value = "owner", value_name = "DIR")]
    owner_home: PathBuf,
    /// The first client's home
    #[arg(long, default_value = "client", value_name = "DIR")]
    client_home: PathBuf,
    /// Encrypts the owner's new key with a passphrase from the terminal, or from the file that CONCLAVE_PASSPHRASE_FILE names
    #[arg(long, conflicts_with = "owner_key")]
    passphrase: bool,
    /// The owner's key instead of a new one, such as the public key file of a key in ssh-agent
    #[arg(long, value_name = "FILE")]
    owner_key: Option<PathBuf>,
    /// The first client's key instead of a new one
    #[arg(long, value_name = "FILE")]
    client_key: Option<PathBuf>,
    /// The genesis of the running cluster that you join
    #[arg(long, value_name = "FILE")]
    genesis: Option<PathBuf>,
    /// A members file, if the replicas have changed since that genesis
    #[arg(long, value_name = "FILE", requires = "genesis")]
    members: Option<PathBuf>,
}

impl JoinFile {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let homes = [&*self.owner_home, &*self.client_home];
        let genesis = self.genesis.as_ref().map(genesis::load).transpose()?;
        let members = self
            .members
            .as_ref()
            .zip(genesis.as_ref())
            .map(|(path, it)| MembersFile::load(path, it));
        let members = members.transpose()?.unwrap_or_default();
        if let Some(genesis) = &genesis {
            first_homes::require_newcomer(&self.file, genesis, &members)?;
            homes.iter().try_for_each(|home| first_homes::require_cluster(home, genesis))?;
        }
        let sources = [
            key_source(self.owner_key.as_deref(), self.passphrase),
            key_source(self.client_key.as_deref(), false),
        ];
        let (replica, keys) =
            first_homes::complete_join_file(&self.file, &self.prefix, homes, sources)?;
        if let Some(genesis) = &genesis {
            homes.iter().try_for_each(|home| first_homes::finish(home, genesis, &members))?;
        }
        oddity(self.prefix.as_bytes()).iter().for_each(|warning| warn(warning));
        let fingerprint = genesis.map(|genesis| fingerprint(&genesis.cluster()));
        if common.format(Format::Simple) == Format::Json {
            let mut json = keys_json(&keys);
            (json["replica"], json["fingerprint"]) = (json!(replica.key), json!(fingerprint));
            print_json(&json)?;
            return Ok(ExitCode::Ok);
        }
        let whom =
            if fingerprint.is_some() { "an owner who proposes it" } else { "the other founders" };
        note(&format!("the client will write under the prefix {:?}", self.prefix));
        note(&format!("send {} to {whom}; it holds no secret", shell_word(&self.file)));
        let (replica, owner, client) = (replica.key, keys.owner.value.key, keys.client.value.key);
        let cluster = fingerprint.map_or_else(String::new, |it| format!("fingerprint {it}\n"));
        print(
            format!("replica {replica}\nowner   {owner}\nclient  {client}\n{cluster}").as_bytes(),
        )?;
        Ok(ExitCode::Ok)
    }
}

pub(super) fn keys_json(FirstKeys { owner, client, prefix }: &FirstKeys) -> Value {
    let (owner, client) = (&owner.value, &client.value);
    json!({"organization": owner.organization, "prefix": prefix, "owner": owner.key, "client": client.key})
}

pub(super) fn keys_table<'a>(all: impl Iterator<Item = &'a FirstKeys>) -> String {
    let mut table = Table::new(&["organization", "prefix", "owner"]);
    for FirstKeys { owner, prefix, .. } in all {
        table.row([
            owner.value.organization.clone(),
            format!("\"{prefix}\""),
            owner.value.key.to_string(),
        ]);
    }
    table.render()
}
