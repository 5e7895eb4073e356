//! Finds and runs the programs of the sides.

use conclave_client::cli::for_demo::{Network, Process, log_to};
use conclave_client::cli::output::Failure;
use conclave_client::cli::proxy::{Proxies, behind};
use conclave_config::ExitCode;
use rustix::process::{Pid, Signal, kill_process};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::POLL_INTERVAL;
use super::plan::{Case, DELAY};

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

/// The nodes of etcd or CometBFT, and the place where they run. Dropping it kills their processes and removes their files.
pub(super) struct Hosts {
    nodes: Vec<(Command, Process)>,
    /// Only distant hosts have proxies.
    proxies: Option<Proxies>,
    pub(super) network: Network,
    /// Fields are dropped in order, so the nodes are gone before their files.
    pub(super) directory: TempDir,
}

impl Hosts {
    pub(super) fn new(case: &Case, directory: TempDir) -> Result<Self, Failure> {
        let proxies = case.distant.then(|| Proxies::start(&[], Vec::new())).transpose()?;
        Ok(Self { nodes: Vec::new(), proxies, network: Network::take(), directory })
    }

    /// The address on which a server has to listen, if it is known as `front`.
    pub(super) fn listen(&self, front: SocketAddr) -> Result<SocketAddr, Failure> {
        let Some(proxies) = &self.proxies else { return Ok(front) };
        proxies.delay_streams(front, DELAY).map(|()| behind(front))
    }

    /// Starts one more node.
    pub(super) fn start(&mut self, mut command: Command) -> Result<(), Failure> {
        log_to(&mut command, &self.directory.path().join("log"))?;
        let process = Process::start(&mut command)?;
        self.nodes.push((command, process));
        Ok(())
    }

    pub(super) fn processes(&self) -> Vec<u32> {
        self.nodes.iter().map(|(_, process)| process.id()).collect()
    }

    /// The last line that any node has logged.
    pub(super) fn last_words(&self) -> String {
        let log = std::fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
        log.lines().last().unwrap_or_default().to_owned()
    }

    /// Sends SIGTERM to a node, and waits until it has ended.
    pub(super) async fn stop(&mut self, node: usize) -> Result<(), Failure> {
        let failed = |why| Failure::new(ExitCode::Error, format!("a node does not stop: {why}"));
        let process = &mut self.nodes[node].1;
        if let Some(pid) = Pid::from_raw(process.id().cast_signed()) {
            kill_process(pid, Signal::TERM).map_err(|error| failed(error.to_string()))?;
        }
        let ended = async {
            while process.ended().is_none() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(STOP_TIME, ended).await.map_err(|error| failed(error.to_string()))
    }

    pub(super) fn start_again(&mut self, node: usize) -> Result<(), Failure> {
        self.nodes[node].1 = Process::start(&mut self.nodes[node].0)?;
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
