//! `conclave genesis assemble`.

use clap::{Args, Subcommand};
use conclave_config::genesis::assemble::{self, AssembleOptions, fingerprint};
use conclave_config::genesis::warnings::warnings;
use conclave_config::{ExitCode, Protocol};
use conclave_consensus::common::membership::Limits;
use serde_json::json;
use std::path::PathBuf;

use crate::cli::common::Common;
use crate::cli::governance::members::{entry_json, entry_table};
use crate::cli::governance::settings::parse_limit;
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
    /// How the replicas agree
    #[arg(long, default_value_t, value_name = "NAME")]
    protocol: Protocol,
    /// Sets a limit; repeat it for several
    #[arg(long, value_name = "NAME=VALUE")]
    limit: Vec<String>,
    /// The file to write; it is never overwritten
    #[arg(long, default_value = "genesis.toml", value_name = "FILE")]
    out: PathBuf,
}

impl GenesisCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let Action::Assemble(Assemble { files, name, protocol, limit, out }) = self.action;
        let options =
            AssembleOptions { name, protocol, limits: limits(&limit, files.len())?, files };
        let genesis = assemble::assemble(&options)?;
        assemble::save(&out, &genesis)?;
        warnings(&genesis).iter().for_each(|warning| warn(warning));
        let (members, cluster) = (&genesis.membership.members, genesis.cluster());
        match common.format(Format::Simple) {
            Format::Json => print_json(&json!({
                "cluster": cluster,
                "fingerprint": fingerprint(&cluster),
                "replicas": members.iter().map(entry_json).collect::<Vec<_>>(),
            }))?,
            Format::Simple | Format::Table => {
                let (table, fingerprint) = (entry_table(members).render(), fingerprint(&cluster));
                print(format!("{table}\nfingerprint {fingerprint}\n").as_bytes())?;
            }
        }
        Ok(ExitCode::Ok)
    }
}

fn limits(settings: &[String], replicas: usize) -> Result<Limits, Failure> {
    let (mut limits, mut has_window) = (Limits::for_replicas(replicas), false);
    for setting in settings {
        let (limit, value) = parse_limit(setting)?;
        (limit.set)(&mut limits, value);
        has_window |= limit.key == "window";
    }
    // The window follows from the interval, as in a genesis file.
    if !has_window {
        limits.window = 2 * limits.checkpoint_interval;
    }
    Ok(limits)
}
