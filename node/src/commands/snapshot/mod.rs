//! `conclave-node snapshot`: saves a replica's certified state in one file, checks such a file, and restores it.

mod export;
mod restore;
mod save;

use super::CommandError;
use super::ledger::{Output, print};
use super::snapshot_input::SnapshotFile;
use crate::http::snapshot::WAIT_MAX_S;
use conclave_config::program::streams::{remarks, takes_standard_output};
use conclave_config::{date, genesis};
use conclave_ledger::snapshot_file::Summary;
use conclave_protocol::membership::Genesis;
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;

/// Saves, checks and restores snapshots.
#[derive(Clone, Debug, clap::Args)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
    /// How the result is printed.
    #[arg(
        short = 'w',
        long = "write-out",
        value_name = "FORMAT",
        value_enum,
        default_value_t,
        global = true,
        help_heading = "Global options"
    )]
    output: Output,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum SnapshotCommand {
    /// Save the certified state of a running or stopped replica in a new file.
    Save {
        /// The new file; - is standard output.
        file: PathBuf,
        /// The replica's home, on the machine where it runs.
        #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
        home: PathBuf,
        /// How long to wait for a checkpoint that covers the last block.
        #[arg(long, value_name = "SECONDS", default_value_t = 10)]
        #[arg(value_parser = clap::value_parser!(u64).range(..=WAIT_MAX_S))]
        wait: u64,
        /// Save it although it may lack acknowledged writes, as that of a stopped replica always may.
        #[arg(long)]
        accept_incomplete: bool,
    },
    /// Check a snapshot against the genesis.
    Verify {
        /// The snapshot; - is standard input.
        file: PathBuf,
        /// The genesis file.
        #[arg(long, value_name = "FILE")]
        genesis: PathBuf,
    },
    /// Make the ledger of a stopped replica that has none from a snapshot.
    Restore {
        /// The snapshot; - is standard input.
        file: PathBuf,
        /// The replica's home.
        #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
        home: PathBuf,
    },
    /// Write the keys and values of a snapshot to a file that `conclave import` reads.
    Export {
        /// The snapshot; - is standard input.
        file: PathBuf,
        /// The genesis file.
        #[arg(long, value_name = "FILE")]
        genesis: PathBuf,
        /// The new file; - is standard output.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
}

/// Named values, as [`print`] takes them.
type Facts = Vec<(&'static str, Value)>;

/// Runs a command and prints its result to `out`.
///
/// # Errors
/// When the snapshot is not right, or cannot be taken, read or written. Nothing has changed then.
pub fn run(args: SnapshotArgs, out: &mut impl Write) -> Result<(), CommandError> {
    let takes_stdout = matches!(&args.command, SnapshotCommand::Save { file: to, .. } | SnapshotCommand::Export { out: to, .. } if takes_standard_output(to));
    let facts = match args.command {
        SnapshotCommand::Save { file, home, wait, accept_incomplete } => {
            save::run(&file, &home, wait, accept_incomplete)?
        }
        SnapshotCommand::Verify { file, genesis } => {
            let genesis = genesis::load(genesis)?;
            describe(&SnapshotFile::open(&file)?.read(&genesis, &mut |_| Ok(()))?, &genesis)
        }
        SnapshotCommand::Restore { file, home } => restore::run(&file, &home)?,
        SnapshotCommand::Export { file, genesis, out } => {
            export::run(&file, &genesis::load(genesis)?, &out)?
        }
    };
    if takes_stdout {
        return Ok(print(&mut remarks(), args.output, facts)?);
    }
    Ok(print(out, args.output, facts)?)
}

/// The facts that each command prints of its snapshot.
fn describe(summary: &Summary, genesis: &Genesis) -> Facts {
    let Summary { target, keys, bytes, .. } = summary;
    let signers: Vec<_> =
        target.certificate.signatures.iter().map(|(id, _)| id.to_string()).collect();
    let is_certified = genesis.faults().replicas_may_lie();
    let proof = if is_certified {
        format!("replicas {} signed this state", signers.join(", "))
    } else {
        "none; this cluster signs nothing, so the file is only consistent with itself".to_owned()
    };
    vec![
        ("cluster", json!(target.header.cluster)),
        ("height", json!(target.height().0)),
        ("time", json!(date(target.header.timestamp))),
        ("epoch", json!(target.header.epoch.0)),
        ("hash", json!(target.header.hash())),
        ("state_root", json!(target.state_root())),
        ("keys", json!(keys)),
        ("bytes", json!(bytes)),
        ("certified", json!(is_certified)),
        ("proof", json!(proof)),
    ]
}
