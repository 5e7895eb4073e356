//! The nodes of a cluster and their program. Each has a log file, and none outlives this process.

use conclave_config::ExitCode;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use super::process::{Process, isolated, log_to};
use crate::cli::output::Failure;

/// The longest wait for a replica to stop. It flushes its ledger, which is slow only on an overloaded machine.
const STOP_TIME: Duration = Duration::from_secs(120);

/// The program of a replica that lies; it is installed with `conclave-node`.
pub const TRAITOR: &str = "conclave-traitor";

/// Refuses a command that runs `conclave-node` on a system without that program.
pub(in crate::cli) fn require_replicas() -> Result<(), Failure> {
    if conclave_system::process::HAS_REPLICAS {
        return Ok(());
    }
    let message = "this needs conclave-node, which does not run on Windows; use the Linux programs under WSL 2";
    Err(Failure::new(ExitCode::Usage, message))
}

/// `conclave-node`, which lies beside this program.
pub(in crate::cli) fn node_binary() -> Result<PathBuf, Failure> {
    require_replicas()?;
    let path = own_binary()?.with_file_name("conclave-node");
    if path.is_file() {
        return Ok(path);
    }
    Err(Failure::new(
        ExitCode::Io,
        format!(
            "there is no {}; build both programs with `cargo build --release --workspace`",
            path.display()
        ),
    ))
}

/// The path of this program.
pub(in crate::cli) fn own_binary() -> Result<PathBuf, Failure> {
    std::env::current_exe().map_err(|error| {
        Failure::new(ExitCode::Io, format!("cannot find the path of this program: {error}"))
    })
}

/// Finds the program `name` beside `binary`, or in `../lib/conclave`, where packages install programs that users do not
/// call.
pub fn find_program(binary: &Path, name: &str) -> Option<PathBuf> {
    let places = [binary.with_file_name(name), binary.with_file_name("../lib/conclave").join(name)];
    places.into_iter().find(|program| program.is_file())
}

/// Lets `program`, which is `conclave-node` or takes its arguments, run the replica of `home` and append to `log`.
pub fn as_replica(program: &mut Command, home: &Path, log: &Path) -> Result<(), Failure> {
    log_to(program.args(["start", "--stop-on-eof", "--home"]).arg(home), log)
}

/// Runs `conclave-node` to its end.
pub fn run_node(binary: &Path, arguments: &[&str]) -> Result<Output, Failure> {
    isolated(binary)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| Failure::file("run", binary, &error))
}

/// One replica's home and, while it runs, its process. Dropping it kills the process.
#[derive(Debug)]
pub struct Node {
    binary: PathBuf,
    /// The directory of its `node.toml`.
    pub home: PathBuf,
    pub(in crate::cli) log: PathBuf,
    /// Arguments that follow those that every replica gets.
    pub arguments: Vec<String>,
    process: Option<Process>,
    is_retired: bool,
}

impl Node {
    pub(in crate::cli) fn new(binary: &Path, home: PathBuf) -> Self {
        let log = home.with_extension("log");
        Self {
            binary: binary.to_path_buf(),
            home,
            log,
            arguments: Vec::new(),
            process: None,
            is_retired: false,
        }
    }

    /// The directory with ledger and journal.
    pub fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    /// The id of its process, while it has one.
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Sets the program to run from the next start on; returns the previous one.
    pub fn use_program(&mut self, program: &Path) -> PathBuf {
        std::mem::replace(&mut self.binary, program.to_path_buf())
    }

    /// Starts its process.
    pub fn start(&mut self) -> Result<(), Failure> {
        let mut program = isolated(&self.binary);
        as_replica(&mut program, &self.home, &self.log)?;
        self.process = Some(Process::start(program.args(&self.arguments))?);
        Ok(())
    }

    /// Kills the replica with SIGKILL, so that it cannot write anything more.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Closes the replica's stdin, and waits until it has stopped in order.
    pub async fn stop(&mut self) -> Result<(), Failure> {
        let Some(process) = &mut self.process else { return Ok(()) };
        process.close_stdin();
        let deadline = Instant::now() + STOP_TIME;
        while Instant::now() < deadline {
            if process.ended().is_some() {
                self.process = None;
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.kill();
        Err(self.failed("did not stop in time and was killed"))
    }

    /// Whether the replica runs, and runs this program.
    pub fn is_running_program(&mut self, program: &Path) -> bool {
        self.process.is_some() && !self.is_dead() && self.binary == program
    }

    /// Notes that the replica is removed from its cluster, after which it ends by itself.
    pub fn retire(&mut self) {
        self.is_retired = true;
    }

    /// Whether the replica is still part of its cluster.
    pub fn is_member(&self) -> bool {
        !self.is_retired
    }

    /// Whether the replica has ended by itself, which is an error for a member.
    pub(in crate::cli) fn is_dead(&mut self) -> bool {
        self.is_member() && self.process.as_mut().and_then(Process::ended).is_some()
    }

    /// A failure of this replica, with the end of its log.
    pub(in crate::cli) fn failed(&self, what: &str) -> Failure {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().rev().take(8).collect();
        let tail: String = lines.into_iter().rev().map(|line| format!("\n    {line}")).collect();
        let home = self.home.display();
        Failure::new(ExitCode::Error, format!("the replica of {home} {what}; its log ends:{tail}"))
    }
}
