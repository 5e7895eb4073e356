//! A build of Conclave as a side: its testnets, under the load of `conclave bench`, of etcd's clients through
//! `conclave gateway`, or of watches, leases and locks.

use conclave_client::cli::for_demo::{Loops, Process, Testnet, find_program, log_to};
use conclave_client::cli::output::Failure;
use conclave_config::{ExitCode, Protocol};
use std::fs::{File, read_to_string};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use tempfile::TempDir;

use super::figures::Sample;
use super::plan::{Case, Load, Sizes, System};
use super::{POLL_INTERVAL, coordination, etcd};

/// The programs that are measured.
pub(super) struct Programs {
    node: PathBuf,
    client: PathBuf,
}

/// A running testnet.
pub(super) struct Cluster {
    testnet: Testnet,
    client: PathBuf,
}

impl Programs {
    /// Finds the programs beside this one.
    pub(super) fn find() -> Result<Self, Failure> {
        let own = std::env::current_exe().unwrap_or_default();
        let find = |name| {
            find_program(&own, name).ok_or_else(|| {
                let message =
                    format!("there is no {name} beside this program; run `make production`");
                Failure::new(ExitCode::Io, message)
            })
        };
        Ok(Self { node: find("conclave-node")?, client: find("conclave")? })
    }

    /// Starts a testnet, and waits until it is ready for a load.
    pub(super) async fn start(&self, case: &Case, directory: TempDir) -> Result<Cluster, Failure> {
        let protocol = if case.system == System::Raft { Protocol::Raft } else { Protocol::Pbft };
        let testnet = Testnet::start(&self.node, directory, protocol, case.replicas).await?;
        Ok(Cluster { testnet, client: self.client.clone() })
    }
}

impl Cluster {
    pub(super) async fn load(
        &self,
        load: Load,
        loops: &Loops,
        sizes: Sizes,
    ) -> Result<Sample, Failure> {
        let run = || -> Result<_, Failure> {
            let clients = [self.testnet.connect(false)?, self.testnet.connect(false)?];
            Ok(coordination::Run { clients, warm_up: loops.warm_up, duration: loops.duration })
        };
        match load {
            Load::Requests => Sample::of_testnet(&self.testnet.measure(loops).await?),
            Load::Gateway => {
                let (_gateway, address) = self.start_gateway().await?;
                etcd::load(address, loops).await.map_err(|error| gateway_failed(&error.to_string()))
            }
            Load::Watchers => run()?.watchers(sizes).await,
            Load::Leases => run()?.leases(sizes).await,
            Load::Handovers => run()?.handovers().await,
        }
    }

    /// Starts the gateway, and waits until it has printed its address.
    async fn start_gateway(&self) -> Result<(Process, SocketAddr), Failure> {
        let home = self.testnet.home();
        let [out, log] = ["gateway.out", "gateway.log"].map(|name| home.with_file_name(name));
        let mut command = Command::new(&self.client);
        command.arg("--home").arg(&home);
        command.args(["--timeout", &format!("{}s", Testnet::TIMEOUT.as_secs())]);
        command.args(["gateway", "--listen", "127.0.0.1:0", "--stop-on-eof"]);
        log_to(&mut command, &log)?;
        command.stdout(File::create(&out).map_err(|error| Failure::file("write", &out, &error))?);
        let (gateway, started) = (Process::start(&mut command)?, Instant::now());
        while started.elapsed() < Testnet::TIMEOUT {
            let line = read(&out)?;
            let address = line.strip_suffix('\n').and_then(|line| line.rsplit_once("http://"));
            if let Some(address) = address.and_then(|(_, address)| address.parse().ok()) {
                return Ok((gateway, address));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(gateway_failed(&format!("it does not serve: {}", read(&log)?.trim())))
    }
}

fn read(path: &Path) -> Result<String, Failure> {
    read_to_string(path).map_err(|error| Failure::file("read", path, &error))
}

fn gateway_failed(why: &str) -> Failure {
    Failure::new(ExitCode::Error, format!("conclave gateway: {why}"))
}
