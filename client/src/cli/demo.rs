//! `conclave demo`: hands this process over to `conclave-demo`, the program that tells the story. This file has the
//! command lines of both, so that they take the same flags and end in the same way.

use clap::{Args, Parser};
use conclave_config::ExitCode;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::quorum::Faults;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::cluster::node::{find_program, node_binary, own_binary, require_replicas};
use super::common::Common;
use super::output::Failure;

const PROGRAM: &str = "conclave-demo";

/// Arguments of `demo`.
#[derive(Debug, PartialEq, Eq, Args)]
#[command(after_help = "\
Starts four replicas of four trading organizations on this machine. They import shipments and vote
on the rules of custody, which allow a handover and refuse a theft. A forged amount is found in a
receipt and in a stored block. The cluster survives a crash and the loss of a disk, and expels a
replica that lies. At the end it shows what that costs, and what a lie does where only crashes are
tolerated. Takes about a minute, uses a directory of its own, and leaves nothing running.")]
#[doc(hidden)]
pub struct Demo {
    /// How the replicas of the story agree: pbft or tendermint
    #[arg(long, value_name = "NAME", default_value_t, value_parser = protocol_that_tolerates_lies)]
    pub protocol: EngineKind,
    /// Imports only part of the data
    #[arg(long)]
    pub fast: bool,
    /// Keeps the cluster's directory, with homes, keys, ledgers and logs
    #[arg(long)]
    pub keep: bool,
    /// Tells the story on a page in your browser, step by step, and then lets you break the cluster there
    #[arg(long)]
    pub view: bool,
    /// Where to serve that page
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0", requires = "view")]
    pub listen: SocketAddr,
}

impl Demo {
    /// Replaces this process by `conclave-demo`, which therefore gets its signals and decides its exit code. Returns
    /// only if that fails.
    pub(super) fn run(self) -> Result<ExitCode, Failure> {
        require_replicas()?;
        let own = own_binary()?;
        let program = find_program(&own, PROGRAM).ok_or_else(|| {
            let message = format!(
                "the demonstration needs the program {PROGRAM}, which is neither beside {} nor in ../lib/conclave; \
                 install it with conclave-client, or build it with `cargo build --release --workspace`",
                own.display()
            );
            Failure::new(ExitCode::Io, message)
        })?;
        let error =
            conclave_system::process::replace_by(&mut self.command(&program, &node_binary()?));
        Err(Failure::file("run", &program, &error))
    }

    /// The call of `conclave-demo`. It names the node, because a package installs the two in different directories. It
    /// leaves out the flags of [`Common`], because the demonstration uses none of them.
    fn command(&self, program: &Path, node: &Path) -> Command {
        let Self { protocol, fast, keep, view, listen } = self;
        let mut command = Command::new(program);
        command.arg("--node").arg(node).args(["--protocol", protocol.name()]);
        command.args(fast.then_some("--fast")).args(keep.then_some("--keep"));
        if *view {
            command.args(["--view", "--listen", &listen.to_string()]);
        }
        command
    }
}

fn protocol_that_tolerates_lies(name: &str) -> Result<EngineKind, String> {
    let protocol = conclave_config::protocol::parse(name).map_err(|error| error.to_string())?;
    if !Faults::tolerated_by(protocol.name()).replicas_may_lie() {
        return Err(format!(
            "a replica lies in the story, and {protocol} tolerates no lies; its last two steps show what a lie does there"
        ));
    }
    Ok(protocol.engine())
}

/// Runs the command line of `conclave-demo` and returns the exit code for the process. `tell` gets the arguments and
/// the path of `conclave-node`.
pub fn run_program(tell: impl AsyncFnOnce(Demo, PathBuf) -> Result<ExitCode, Failure>) -> ExitCode {
    super::run_parsed(ProgramArguments::try_parse(), |ProgramArguments { demo, node }| {
        let node = node.map_or_else(node_binary, Ok)?;
        let common = Common::default();
        if demo.view { common.serve(tell(demo, node)) } else { common.block_on(tell(demo, node)) }
    })
}

/// The program that `conclave demo` runs.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version, max_term_width = 100)]
struct ProgramArguments {
    #[command(flatten)]
    demo: Demo,
    /// The program of the replicas [default: conclave-node beside this program]
    #[arg(long, value_name = "FILE")]
    node: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter::once;

    #[test]
    fn the_program_gets_every_flag_that_the_user_gave() {
        let all = "--protocol tendermint --fast --keep --view --listen [::1]:81";
        for flags in ["", "--fast", "--keep", "--view", all] {
            let typed = once(PROGRAM).chain(flags.split_whitespace());
            let given = ProgramArguments::try_parse_from(typed).unwrap().demo;
            let node = Path::new("/usr/bin/conclave-node");
            let command = given.command(Path::new(PROGRAM), node);
            let passed = once(command.get_program()).chain(command.get_args());
            let got = ProgramArguments::try_parse_from(passed).unwrap();
            assert_eq!((got.demo, got.node.as_deref()), (given, Some(node)), "{flags}");
        }
    }
}
