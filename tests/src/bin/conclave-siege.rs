//! `conclave-siege`: attacks a real cluster of this machine for as long as one likes, and judges it.
//!
//! Exit codes: 0 when everything held, 1 when something did not, 3 when there was nothing to test with.

use clap::{Parser, Subcommand};
use conclave_client::text::parse_duration;
use conclave_protocol::protocols::{EngineKind, Protocol};
use conclave_tests::siege::{self, Flood, SiegePlan, SiegeReport, Station};
use conclave_tests::traitor::Attack;
use conclave_tests::{history, linearizable, print_line};
use std::fs::File;
use std::io::BufReader;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Kill it, split its network, fill its disk, lie to it: four real replicas under load and under attack.
///
/// At the end every acknowledged write has to be in the ledger of every correct replica, the ledgers
/// have to verify and be one, and what clients saw has to be linearizable.
#[derive(Parser)]
#[command(name = "conclave-siege", version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    setting: Setting,
}

#[derive(clap::Args)]
struct Setting {
    /// pbft or tendermint with four replicas, or raft with three; raft only for kill, blackouts, pause, network, members and consortium
    #[arg(long, value_name = "NAME", default_value_t, global = true, value_parser = conclave_config::protocol::parse)]
    protocol: Protocol,
    /// How long to attack
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = parse_duration, global = true)]
    time: Duration,
    /// How long to measure undisturbed, before and after; where quiet and attack alternate, the length of each window
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration, global = true)]
    calm: Duration,
    /// Clients, each with a key of its own
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=64), global = true)]
    clients: u16,
    /// Closed loops of each client
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256), global = true)]
    writers: u16,
    /// Write what clients did and saw, as JSON lines
    #[arg(long, value_name = "FILE", global = true)]
    history: Option<PathBuf>,
    /// Seed of the attack's random choices
    #[arg(long, value_name = "SEED", default_value_t = 1, global = true)]
    seed: u64,
    /// Fail below this percentage of the undisturbed throughput
    #[arg(long, value_name = "PERCENT", global = true)]
    at_least: Option<f64>,
}

#[derive(Subcommand)]
enum Command {
    /// SIGKILL of one random replica after the other, each started again at once
    Kill {
        /// Time between two kills
        #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
        every: Duration,
    },
    /// SIGKILL of all replicas at once
    Blackouts {
        /// How many times; --for is ignored
        #[arg(long, value_name = "N", default_value_t = 50)]
        times: u32,
        /// Shortest time between two blackouts
        #[arg(long, value_name = "TIME", default_value = "8s", value_parser = parse_duration)]
        every: Duration,
    },
    /// SIGSTOP of one random replica after the other, for up to seven seconds
    Pause {
        /// Time between two pauses
        #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
        every: Duration,
    },
    /// Delay, loss, reordering, and partitions: without a quorum, of one replica, one-way
    Network {
        /// How long each state of the network lasts
        #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
        phase: Duration,
    },
    /// Add, remove and replace replicas and rotate their keys, with a SIGKILL after each decision
    Members,
    /// Fill the disk of one replica (mounts a small one, which needs root)
    DiskFull,
    /// A registered client that sends as fast as it can
    Flood {
        /// The kind of its messages: valid, dead, repeated, forged, lookups or questions
        #[arg(long, default_value = "valid", value_parser = flood)]
        kind: Flood,
    },
    /// Half handshakes, frames byte by byte, streams held open, at both endpoints
    Slowloris,
    /// One replica lies to the three others
    Traitor {
        /// The attack; `conclave-traitor list` names them
        #[arg(long, default_value = "equivocate", value_parser = attack)]
        attack: Attack,
        /// As a backup, and not as the primary
        #[arg(long)]
        backup: bool,
    },
    /// Four distant organizations use all features at once, while their operators follow the manual
    ///
    /// It has loads and checks of its own. Of the general options it takes --protocol, --for and --seed.
    Consortium {
        /// The longest wait that no step has to explain; raise it on a busy machine
        #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
        slack: Duration,
    },
    /// Check a history file, of this command or of `conclave bench --history`
    Check {
        /// The history file
        file: PathBuf,
    },
}

fn flood(name: &str) -> Result<Flood, String> {
    let names = || Flood::ALL.map(Flood::name).join(", ");
    Flood::named(name).ok_or_else(|| format!("expected one of {}", names()))
}

fn attack(name: &str) -> Result<Attack, String> {
    let names = || Attack::ALL.map(Attack::name).join(", ");
    Attack::named(name).ok_or_else(|| format!("expected one of {}", names()))
}

fn main() -> ExitCode {
    let Arguments { command, setting } = Arguments::parse();
    if let Command::Check { file } = &command {
        return check(file);
    }
    if matches!(command, Command::Consortium { .. })
        && (setting.history.is_some() || setting.at_least.is_some())
    {
        eprintln!(
            "conclave-siege: the consortium has checks of its own, and takes neither --history nor --at-least"
        );
        return ExitCode::from(2);
    }
    let order = SiegePlan {
        protocol: setting.protocol,
        time: setting.time,
        calm: setting.calm,
        clients: usize::from(setting.clients),
        writers: usize::from(setting.writers),
        sharers: 2,
        history: setting.history,
        seed: setting.seed,
        progress: true,
    };
    // A check that fails panics, and its message is printed by then.
    let ended = catch_unwind(AssertUnwindSafe(|| {
        if let Command::Consortium { slack } = command {
            print_line!("{}", siege::consortium(&order, slack));
            return ExitCode::SUCCESS;
        }
        conclude(run(&command, &order), setting.at_least)
    }));
    ended.unwrap_or_else(|_| {
        print_line!("FAILED");
        ExitCode::FAILURE
    })
}

fn conclude(ended: Result<SiegeReport, String>, at_least: Option<f64>) -> ExitCode {
    match ended {
        Err(reason) => {
            eprintln!("conclave-siege: nothing was tested: {reason}");
            ExitCode::from(3)
        }
        Ok(report) => {
            print_line!("{report}");
            match at_least {
                Some(least) if report.percent() < least => {
                    print_line!("FAILED: below {least} % of the undisturbed throughput");
                    ExitCode::FAILURE
                }
                _ => ExitCode::SUCCESS,
            }
        }
    }
}

fn run(command: &Command, order: &SiegePlan) -> Result<SiegeReport, String> {
    let any_protocol = matches!(
        command,
        Command::Kill { .. }
            | Command::Blackouts { .. }
            | Command::Pause { .. }
            | Command::Network { .. }
            | Command::Members
    );
    if order.protocol.engine() == EngineKind::Raft && !any_protocol {
        return Err("this attack needs four replicas of pbft or tendermint".to_owned());
    }
    Ok(match command {
        Command::Kill { every } => siege::kill(order, *every),
        Command::Blackouts { times, every } => siege::blackouts(order, *times, *every),
        Command::Pause { every } => siege::pause(order, *every),
        Command::Network { phase } => siege::network(order, *phase),
        Command::Members => siege::members(order),
        Command::DiskFull => return siege::disk_full(order),
        Command::Flood { kind } => siege::flood(order, *kind),
        Command::Slowloris => siege::slowloris(order),
        Command::Traitor { attack, backup } => {
            let station = if *backup { Station::Backup } else { Station::Primary };
            siege::liar(order, *attack, station)
        }
        Command::Check { .. } | Command::Consortium { .. } => {
            return Err("this is not an attack".to_owned());
        }
    })
}

fn check(path: &Path) -> ExitCode {
    let file = File::open(path).map_err(|error| error.to_string());
    let operations = match file.and_then(|file| history::read(BufReader::new(file))) {
        Ok(operations) => operations,
        Err(error) => {
            eprintln!("conclave-siege: {}: {error}", path.display());
            return ExitCode::from(3);
        }
    };
    match linearizable::decide(&operations) {
        Ok(decided) if decided.undecided.is_empty() => {
            print_line!("{} operations on {} keys, linearizable", operations.len(), decided.keys);
            ExitCode::SUCCESS
        }
        Ok(decided) => {
            print_line!("not decided for {} of {} keys", decided.undecided.len(), decided.keys);
            ExitCode::FAILURE
        }
        Err(error) => {
            print_line!("not linearizable: {error}");
            ExitCode::FAILURE
        }
    }
}
