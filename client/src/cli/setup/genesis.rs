//! `conclave genesis assemble`.

use clap::{Args, Subcommand};
use conclave_config::ExitCode;
use conclave_config::genesis::assemble::{self, AssembleOptions, fingerprint};
use conclave_config::genesis::settings::limits;
use conclave_config::genesis::warnings::warnings;
use conclave_config::home::first_homes;
use conclave_config::program::command_line::on_disk;
use conclave_protocol::protocols::Protocol;
use serde_json::json;
use std::path::PathBuf;

use super::join_file::{keys_json, keys_table};
use crate::cli::common::Common;
use crate::cli::governance::members::{entry_json, entry_table};
use crate::cli::output::{Failure, Format, print, print_json, warn};

/// Arguments of `genesis`.
#[derive(Debug, Args)]
pub(crate) struct GenesisCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Makes the genesis from the founders' join files; everybody gets the same bytes and fingerprint
    Assemble(Assemble),
}

#[derive(Debug, Args)]
struct Assemble {
    /// The join file of each replica, in any order, as `conclave-node join-file` makes it
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The cluster's name
    #[arg(long, value_name = "NAME")]
    name: String,
    /// How the replicas agree: pbft, fast-pbft, tendermint, raft, paxos, vsr or zab
    #[arg(long, default_value_t, value_name = "NAME", value_parser = conclave_config::protocol::parse)]
    protocol: Protocol,
    /// Sets a limit; repeat it for several
    #[arg(long, value_name = "NAME=VALUE")]
    limit: Vec<String>,
    /// The file to write; it is never overwritten
    #[arg(long, default_value = "genesis.toml", value_name = "FILE", value_parser = on_disk())]
    out: PathBuf,
    /// Finishes these homes, whose keys `conclave join-file` has made
    #[arg(long, value_name = "DIR,…", value_delimiter = ',')]
    homes: Vec<PathBuf>,
}

impl GenesisCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let Action::Assemble(Assemble { files, name, protocol, limit, out, homes }) = self.action;
        let files = conclave_system::shell::expand(&files);
        let options =
            AssembleOptions { name, protocol, limits: limits(&limit, files.len())?, files };
        let founding = assemble::assemble(&options)?;
        let (genesis, keys) = (&founding.genesis, founding.keys.values());
        homes.iter().try_for_each(|home| first_homes::require_founder(home, &founding))?;
        assemble::save(&out, genesis)?;
        homes.iter().try_for_each(|home| first_homes::finish_founder(home, &founding))?;
        warnings(genesis).iter().for_each(|warning| warn(warning));
        let (members, cluster) = (&genesis.membership.members, genesis.cluster());
        match common.format(Format::Simple) {
            Format::Json => print_json(&json!({
                "cluster": cluster,
                "fingerprint": fingerprint(&cluster),
                "replicas": members.iter().map(entry_json).collect::<Vec<_>>(),
                "organizations": keys.map(keys_json).collect::<Vec<_>>(),
            }))?,
            Format::Simple | Format::Table => {
                let (table, fingerprint) = (entry_table(members).render(), fingerprint(&cluster));
                let keys =
                    if founding.keys.is_empty() { String::new() } else { keys_table(keys) + "\n" };
                print(format!("{table}\n{keys}fingerprint {fingerprint}\n").as_bytes())?;
            }
        }
        Ok(ExitCode::Ok)
    }
}
