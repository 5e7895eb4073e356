//! The `conclave` command. This file parses the arguments, each command has a file of its own that carries it out, and
//! [`run`] turns the result into the exit code.
//!
//! | folder         | commands                                                        |
//! |----------------|-----------------------------------------------------------------|
//! | `keys`         | `put`, `get`, `delete`, `txn`, `cas`, `compact`                 |
//! | `coordination` | `watch`, `lease`, `lock`, `elect`                               |
//! | `copies`       | `export`, `mirror`                                              |
//! | `proofs`       | `history`, `block`, `receipt`, `token`, `evidence`              |
//! | `health`       | `status`, `doctor`                                              |
//! | `governance`   | `members`, `clients`, `sealed`, `propose` and their relatives   |
//! | `setup`        | `init`, `join-file`, `passphrase`, `genesis`                    |
//!
//! A larger command has a folder of its name. `common` has the options and helpers that the commands share, and
//! `cluster` starts the clusters of the demonstration and of comparisons.

mod application;
pub mod bench;
mod cluster;
mod common;
mod console;
mod coordination;
mod copies;
mod demo;
mod deployments;
mod dry_run;
mod events;
mod export;
#[doc(hidden)]
pub mod for_demo;
mod gateway;
mod governance;
mod health;
mod help;
pub mod import;
mod keys;
mod mirror;
pub mod output;
mod past;
mod project;
mod proofs;
mod setup;

pub use cluster::proxy;
pub use coordination::job::watchdog::enable_watchdog;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use conclave_config::ExitCode;
use conclave_config::home::ownership::KeepOwner;
use conclave_config::program::command_line::{
    CompletionsArgs, ManualArgs, without_empty_variables,
};
use conclave_config::program::terminal::for_terminal;
use conclave_protocol::applications::RequestKind;
use console::View;
use std::ffi::OsString;
use std::io::Write as _;

use common::Common;
use output::{Failure, Format};

/// Reads and writes a Conclave ledger. Where replicas may lie, it prints a key or a result only once f+1 of them say the same.
#[derive(Debug, Parser)]
#[command(name = "conclave", version, max_term_width = 100)]
struct Arguments {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Sets a key
    Put(keys::put::Put),
    /// Reads a key, or all keys with a prefix
    Get(keys::get::Get),
    /// Removes a key
    #[command(visible_alias = "del")]
    Delete(keys::delete::Delete),
    /// Runs a transaction from stdin: compares, then, else, separated by blank lines
    Txn(keys::txn::Txn),
    /// Sets a key if it holds an expected value
    Cas(keys::cas::Cas),
    /// Discards the revisions below a given one
    #[command(visible_alias = "compaction")]
    Compact(keys::compact::Compact),
    /// Calls an application, which may change its rows
    Call(application::Call),
    /// Queries an application, which only reads its rows
    Query(application::Invoke),
    /// Prints the result of an earlier call by its idempotency key, and runs nothing
    Lookup(application::Lookup),
    /// Prints the events of an application, and follows it
    Events(events::Events),
    /// Lists the applications with their versions and prefixes
    Applications(deployments::List),
    /// Makes, tries and builds the project of an application
    Application(project::Project),
    /// Grants, renews, revokes and inspects leases, with which keys expire
    Lease(coordination::lease::LeaseCommand),
    /// Holds a lock while a command runs, and gives the command a fencing token
    Lock(coordination::lock::LockCommand),
    /// Campaigns in an election, or follows its leader
    Elect(coordination::lock::Elect),
    /// Prints the changes of keys as they happen, and runs a command for each
    Watch(coordination::watch::Watch),
    /// Writes the records of a CSV or JSON-lines file, each exactly once
    Import(import::Import),
    /// Writes the keys under a prefix to a CSV or JSON-lines file, as of one revision
    Export(export::Export),
    /// Keeps a table of PostgreSQL equal to the keys under a prefix
    Mirror(mirror::Mirror),
    /// Serves the ledger to your programs, as JSON over HTTP and as etcd's API
    Gateway(gateway::Gateway),
    /// Lists every version of a key with its author, time and block, and checks that none is missing
    History(proofs::history::HistoryCommand),
    /// Shows a block with its signers and transactions
    Block(proofs::block::BlockCommand),
    /// Shows each replica's role, height and lag
    Status(health::status::Status),
    /// Says in one sentence what is wrong with the cluster, and what to do
    Doctor(health::doctor::Doctor),
    /// Shows the cluster at work on a page in your browser
    View(View),
    /// Lists the replicas of the genesis or of the running cluster, and saves or loads a members file
    Members(governance::members::Members),
    /// Lists the organizations with their prefixes and quotas
    Organizations,
    /// Lists the limits in force
    Limits,
    /// Lists, adds and revokes clients
    Clients(governance::clients::Clients),
    /// Sets up prefixes whose values only chosen organizations can read
    Sealed(governance::sealed::Sealed),
    /// Proposes a change of the replicas, organizations, limits, owners or applications
    Propose(governance::propose::Propose),
    /// Says what the open proposals do, who has voted, and what passed changes wait for
    Proposals(governance::proposals::Proposals),
    /// Votes for a proposal, after verifying its evidence
    Approve(governance::proposals::Approve),
    /// Closes your own proposal, or takes back your vote for another's
    Withdraw(governance::proposals::Withdraw),
    /// Gives your own replica another key, address or owner, without a vote
    Replica(governance::replica::Replica),
    /// Writes the keys of an earlier cluster, once the owners have voted for them
    Recover(governance::recover::Recover),
    /// Makes the key, join file and home of a new client or owner
    Init(setup::init::Init),
    /// Adds an owner, a first client and a prefix to a replica's join file
    JoinFile(setup::join_file::JoinFile),
    /// Adds, changes or removes the passphrase of a client's or owner's key
    Passphrase(setup::passphrase::SetPassphrase),
    /// Assembles the genesis of a new cluster
    Genesis(setup::genesis::GenesisCommand),
    /// Fetches the receipt of any version of a key, or checks a receipt offline
    Receipt(proofs::receipt::ReceiptCommand),
    /// Anchors the blocks from before cluster version 3, so that their receipts stay small; an owner runs it once
    Anchor,
    /// Checks the fencing token of a lock offline
    Token(proofs::token::TokenCommand),
    /// Lists, fetches and checks proofs that a replica misbehaved
    Evidence(proofs::evidence::EvidenceCommand),
    /// Measures the cluster under load
    Bench(bench::Bench),
    /// Runs a cluster of four organizations through the faults that it survives
    Demo(demo::Demo),
    /// Prints a script with which a shell completes these commands
    Completions(CompletionsArgs),
    /// Writes the manual pages of these commands
    Manual(ManualArgs),
}

/// Runs the command line and returns the exit code for the process.
///
/// The command `demo` returns only if it cannot start. It replaces the calling process by the program `conclave-demo`,
/// which has to lie beside the calling program, or in `../lib/conclave` from there. `lock` and `elect` end the calling
/// process if the command that they run fails, with that command's exit code. Call [`enable_watchdog`] first, or that
/// command survives if the calling process is killed.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut json = None;
    let code =
        run_parsed(parse(arguments.into_iter().collect()), |Arguments { common, command }| {
            let wants_json = common.format(Format::Simple) == Format::Json;
            dispatch(command, &common)
                .inspect_err(|it| json = wants_json.then(|| common.failure_json(it)))
        });
    // Standard output stays as it is, since scripts take any JSON there for the result.
    if let Some(json) = json {
        let _ = writeln!(std::io::stderr(), "{}", for_terminal(json.to_string().as_bytes()));
    }
    code
}

/// Runs `command` if its arguments could be parsed, reports any error, and computes the exit code.
fn run_parsed<T>(
    parsed: Result<T, clap::Error>,
    command: impl FnOnce(T) -> Result<ExitCode, Failure>,
) -> ExitCode {
    let arguments = match parsed {
        Ok(arguments) => arguments,
        Err(error) => {
            // clap also returns help and version as errors, but those exit with 0.
            let code = if error.use_stderr() { ExitCode::Usage } else { ExitCode::Ok };
            // If the stream cannot be written, there is nowhere to report that.
            let _ = print_usage(&error);
            return code;
        }
    };
    log_to_stderr();
    match command(arguments) {
        Ok(code) => code,
        Err(failure) => {
            let name = if output::coloured() { "\x1b[31;1merror:\x1b[0m" } else { "error:" };
            // If stderr cannot be written, there is nowhere to report that.
            let _ =
                writeln!(std::io::stderr(), "{name} {}", for_terminal(failure.message.as_bytes()));
            failure.code
        }
    }
}

/// Prints help or a usage error. An error quotes arguments, which may be the names of other people's files; if one has
/// control characters, the message does without clap's colours, because those are escape sequences too.
fn print_usage(error: &clap::Error) -> std::io::Result<()> {
    let is_plain = |text: String| for_terminal(text.as_bytes()) == text;
    if error.context().all(|(_, quoted)| is_plain(quoted.to_string())) {
        return error.print();
    }
    write!(std::io::stderr(), "{}", for_terminal(error.to_string().as_bytes()))
}

fn parse(arguments: Vec<OsString>) -> Result<Arguments, clap::Error> {
    let (arguments, separated) = common::typed::split_format(arguments);
    let command = without_empty_variables(program());
    let mut arguments = Arguments::from_arg_matches(&command.try_get_matches_from(arguments)?)?;
    arguments.common.separated = separated;
    Ok(arguments)
}

/// The description of the command line, from which parser, help, completions and manual pages are made.
#[doc(hidden)]
#[must_use]
pub fn program() -> clap::Command {
    help::with_groups(Arguments::command())
}

fn dispatch(command: Command, common: &Common) -> Result<ExitCode, Failure> {
    let _owner = common.home_path().map(KeepOwner::of);
    match command {
        Command::Put(command) => common.block_on(command.run(common)),
        Command::Get(command) => common.block_on(command.run(common)),
        Command::Delete(command) => common.block_on(command.run(common)),
        Command::Txn(command) => common.block_on(command.run(common)),
        Command::Cas(command) => common.block_on(command.run(common)),
        Command::Compact(command) => common.block_on(command.run(common)),
        Command::Call(command) => common.block_on(command.run(common)),
        Command::Query(command) => common.block_on(command.run(RequestKind::Query, None, common)),
        Command::Lookup(command) => common.block_on(command.run(common)),
        Command::Events(command) => command.run(common),
        Command::Applications(command) => common.block_on(command.run(common)),
        Command::Application(command) => command.run(common),
        Command::Lease(command) => command.run(common),
        Command::Lock(command) => command.run(common),
        Command::Elect(command) => command.run(common),
        Command::Watch(command) => command.run(common),
        Command::Import(command) => common.block_on(command.run(common)),
        Command::Export(command) => common.block_on(command.run(common)),
        Command::Mirror(command) => command.run(common),
        Command::Gateway(command) => command.run(common),
        Command::History(command) => common.block_on(command.run(common)),
        Command::Block(command) => common.block_on(command.run(common)),
        Command::Status(command) => common.block_on(command.run(common)),
        Command::Doctor(command) => common.block_on(command.run(common)),
        Command::View(command) => common.serve(command.run(common)),
        Command::Members(command) => command.run(common),
        Command::Organizations => common.block_on(governance::settings::organizations(common)),
        Command::Limits => common.block_on(governance::settings::limits(common)),
        Command::Clients(command) => common.block_on(command.run(common)),
        Command::Sealed(command) => common.block_on(command.run(common)),
        Command::Propose(command) => common.block_on(command.run(common)),
        Command::Proposals(command) => common.block_on(command.run(common)),
        Command::Approve(command) => common.block_on(command.run(common)),
        Command::Withdraw(command) => common.block_on(command.run(common)),
        Command::Replica(command) => common.block_on(command.run(common)),
        Command::Recover(command) => common.block_on(command.run(common)),
        Command::Init(command) => command.run(common),
        Command::JoinFile(command) => command.run(common),
        Command::Passphrase(command) => command.run(common),
        Command::Genesis(command) => command.run(common),
        Command::Receipt(command) => command.run(common),
        Command::Anchor => common.block_on(governance::anchor::run(common)),
        Command::Token(command) => command.run(common),
        Command::Evidence(command) => command.run(common),
        Command::Bench(command) => common.block_on(command.run(common)),
        Command::Demo(command) => command.run(),
        Command::Completions(command) => {
            output::print(&command.script(program())).map(|()| ExitCode::Ok)
        }
        Command::Manual(command) => command
            .write(program())
            .map(|()| ExitCode::Ok)
            .map_err(|error| Failure::file("write to", command.directory(), &error)),
    }
}

/// Logs to stderr, for debugging, what `CONCLAVE_LOG` selects; nothing without that variable.
fn log_to_stderr() {
    if let Ok(filter) = tracing_subscriber::EnvFilter::try_from_env("CONCLAVE_LOG") {
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exit_code(line: &str) -> ExitCode {
        run(line.split_whitespace().map(OsString::from))
    }

    #[test]
    fn the_argument_parser_is_consistent() {
        program().debug_assert();
    }

    #[test]
    fn bad_arguments_exit_128_and_help_exits_0() {
        for line in [
            "conclave",
            "conclave frobnicate",
            "conclave put",
            "conclave put k v -w yaml",
            "conclave get k --timeout soon",
            "conclave gateway --cert-file c --key-file k",
            "conclave gateway --trusted-ca-file a",
            "conclave receipt verify",
            "conclave call bank",
            "conclave call bank 1 --dry-run --receipt r",
            "conclave query bank 1 --idempotency-key k",
            "conclave get k --prefix --out f",
            "conclave sealed key --out -",
            "conclave events bank --after 7",
            "conclave propose deploy bank one",
            "conclave bench --call bank",
            "conclave lock",
            "conclave lock a true",
            "conclave lock a --ttl soon",
            "conclave elect a",
            "conclave elect a b --listen",
            "conclave token verify f --genesis g",
            "conclave evidence",
            "conclave evidence verify f",
            "conclave evidence list --genesis g",
            "conclave members --current --save m",
            "conclave propose add-replica f --observer --replaces 1",
            "conclave propose add-replica f --evidence e",
            "conclave replica 0",
            "conclave replica 0 --owner confirm --key k",
            "conclave clients add f --role writer",
            "conclave clients add f --role king --prefix a",
            "conclave sealed add a/",
            "conclave sealed create a/ --earlier-key k",
            "conclave get k --disclose",
            "conclave bench --clients 0",
            "conclave bench --rate 0",
            "conclave bench --rate -5",
            "conclave bench --compare pbft",
            "conclave bench --compare pbft,epaxos",
            "conclave bench --compare pbft,pbft --faults 0",
            "conclave bench --compare pbft,pbft --rounds 0",
            "conclave bench --compare pbft,pbft --scenario s --rate 5",
            "conclave bench --scenario s",
            "conclave bench --out report",
            "conclave bench --overwrite 0",
            "conclave bench --keys-order descending",
            "conclave bench --keys-order random --reads stale",
        ] {
            assert_eq!(exit_code(line), ExitCode::Usage, "{line}");
        }
        for line in ["conclave --help", "conclave --version", "conclave bench --help"] {
            assert_eq!(exit_code(line), ExitCode::Ok, "{line}");
        }
    }

    #[test]
    fn a_home_or_file_that_does_not_exist_exits_6() {
        assert_eq!(exit_code("conclave --home /nonexistent get k"), ExitCode::Io);
        assert_eq!(
            exit_code("conclave receipt verify /nonexistent --genesis /nonexistent"),
            ExitCode::Io
        );
        assert_eq!(
            exit_code("conclave evidence verify /nonexistent --genesis /nonexistent"),
            ExitCode::Io
        );
    }

    #[test]
    fn a_number_of_clients_above_the_limit_exits_3() {
        assert_eq!(exit_code("conclave bench --clients 1025"), ExitCode::InvalidInput);
    }
}
