//! `conclave-traitor`: a replica that attacks its peers, for tests and demonstrations.
//!
//! It is the node of `conclave-node` around an engine that attacks, and its `start` command takes `--home` and
//! `--stop-on-eof` as well. `conclave-node` itself contains no attack.

use clap::{Parser, Subcommand};
use conclave_config::home::node_config::NodeHome;
use conclave_engines::engine::Engine;
use conclave_engines::pbft::Pbft;
use conclave_engines::tendermint::Tendermint;
use conclave_node::server::{self, EngineStart, Shutdown};
use conclave_node::traitor::{Attack, Treason, alter_block, lone_leader, start_around};
use conclave_protocol::protocols::{EngineKind, Protocol};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// A replica that lies to its peers.
#[derive(Parser)]
#[command(name = "conclave-traitor", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the replica of a home, and attack; a replica of a Raft cluster lies to its clients, from the start
    Start {
        /// The replica's home: the directory of node.toml
        #[arg(long)]
        home: PathBuf,
        /// Stop when standard input ends
        #[arg(long)]
        stop_on_eof: bool,
        /// The attack, by its name in `list`
        #[arg(long, value_parser = attack, default_value = "equivocate")]
        attack: Attack,
        /// Attack only while this file is there, and be correct while it is not
        #[arg(long, value_name = "FILE")]
        signal: Option<PathBuf>,
        /// Lie to clients as a replica of a Raft cluster does: confirm their writes, and tell no other replica
        #[arg(long, conflicts_with = "attack")]
        alone: bool,
    },
    /// Replace a text in a block of a stopped replica, with valid checksums in its database
    Alter {
        /// The replica's home: the directory of node.toml
        #[arg(long)]
        home: PathBuf,
        /// The block
        height: u64,
        /// A text in one of its requests
        old: String,
        /// Another text of the same length
        new: String,
    },
    /// The attacks
    List,
}

fn attack(name: &str) -> Result<Attack, String> {
    let names = || Attack::ALL.map(Attack::name).join(", ");
    Attack::named(name).ok_or_else(|| format!("expected one of {}", names()))
}

fn main() -> ExitCode {
    let done = match Arguments::parse().command {
        Command::List => {
            for attack in Attack::ALL {
                println!("{}", attack.name());
            }
            Ok(())
        }
        Command::Alter { home, height, old, new } => alter(&home, height, &old, &new),
        Command::Start { home, stop_on_eof, attack, signal, alone } => {
            start(&home, stop_on_eof, Treason { attack: (!alone).then_some(attack), signal })
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("conclave-traitor: {error}");
            ExitCode::FAILURE
        }
    }
}

fn alter(directory: &Path, height: u64, old: &str, new: &str) -> Result<(), String> {
    let home = NodeHome::load(directory).map_err(|error| error.to_string())?;
    alter_block(&home, height, old.as_bytes(), new.as_bytes()).map_err(|error| error.to_string())
}

fn start(directory: &Path, until_eof: bool, treason: Treason) -> Result<(), String> {
    let home = NodeHome::load(directory).map_err(|error| error.to_string())?;
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    match home.protocol {
        EngineKind::Pbft => run(directory, home, until_eof, start_around::<Pbft>(treason)),
        EngineKind::Tendermint => {
            run(directory, home, until_eof, start_around::<Tendermint>(treason))
        }
        EngineKind::Raft if Protocol::of(&home.genesis) != Protocol::Raft => {
            Err(format!("there is no liar for {}; use a cluster of raft", home.genesis.protocol))
        }
        EngineKind::Raft => run(directory, home, until_eof, lone_leader::start()),
    }
}

fn run<E: Engine + 'static>(
    directory: &Path,
    home: NodeHome,
    until_eof: bool,
    engine: EngineStart<E>,
) -> Result<(), String> {
    let shutdown = Shutdown::default();
    if until_eof {
        shutdown.request_on_eof();
    }
    server::run(directory.to_owned(), home, None, &shutdown, engine)
        .map_err(|error| error.to_string())
}
