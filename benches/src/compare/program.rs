//! Finds and runs the programs of the sides.

use conclave_client::cli::for_demo::Process;
use conclave_client::cli::output::Failure;
use conclave_config::ExitCode;
use rustix::process::{Pid, Signal, kill_process};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::time::{sleep, timeout};

use super::POLL_INTERVAL;

/// The longest wait for a server to stop.
const STOP_TIME: Duration = Duration::from_secs(60);

/// The program of a side that may be left out.
pub(super) struct Installed {
    pub(super) path: PathBuf,
    pub(super) version: String,
}

impl Installed {
    /// The given program, which has to run, or else the one of this name if it is installed. `version` finds the version in
    /// what the program prints for `argument`.
    pub(super) fn find(
        given: Option<&Path>,
        name: &str,
        argument: &str,
        version: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, Failure> {
        let path = given.unwrap_or(Path::new(name)).to_owned();
        let output = match Command::new(&path).arg(argument).output() {
            Ok(output) => output,
            Err(_) if given.is_none() => return Ok(None),
            Err(error) => return Err(Failure::file("run", &path, &error)),
        };
        let version = version(&String::from_utf8_lossy(&output.stdout)).ok_or_else(|| {
            Failure::invalid(format!("`{} {argument}` names no version of {name}", path.display()))
        })?;
        Ok(Some(Self { path, version }))
    }
}

/// A node of etcd or CometBFT. Dropping it kills its process.
pub(super) struct Server {
    command: Command,
    process: Process,
}

impl Server {
    pub(super) fn start(mut command: Command) -> Result<Self, Failure> {
        Ok(Self { process: Process::start(&mut command)?, command })
    }

    pub(super) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Sends SIGTERM, and waits until the process has ended.
    pub(super) async fn stop(&mut self) -> Result<(), Failure> {
        let failed = |why| Failure::new(ExitCode::Error, format!("a node does not stop: {why}"));
        if let Some(pid) = Pid::from_raw(self.id().cast_signed()) {
            kill_process(pid, Signal::TERM).map_err(|error| failed(error.to_string()))?;
        }
        let ended = async {
            while self.process.ended().is_none() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(STOP_TIME, ended).await.map_err(|error| failed(error.to_string()))
    }

    pub(super) fn start_again(&mut self) -> Result<(), Failure> {
        self.process = Process::start(&mut self.command)?;
        Ok(())
    }
}

/// Runs a command that has to succeed, and returns what it prints.
pub(super) fn output_of(command: &mut Command) -> Result<String, Failure> {
    let output = command.output();
    let output =
        output.map_err(|error| Failure::file("run", Path::new(command.get_program()), &error))?;
    if !output.status.success() {
        return Err(Failure::new(ExitCode::Error, String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
