//! A testnet of the built `conclave-node`, under the load of the built `conclave bench`, of etcd's clients through the
//! built `conclave gateway`, or of the library.

use conclave_client::cli::for_demo::{self, Shape, find_program};
use conclave_client::cli::output::Failure;
use conclave_config::{ExitCode, Protocol};
use conclave_consensus::common::version::ClusterVersion;
use std::fs::read_to_string;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::figures::Sample;
use super::plan::{Case, Load, Sizes, System, VALUE_BYTES};
use super::process::{POLL_INTERVAL, Process};
use super::{coordination, etcd};

/// The longest wait for a reply, and for the gateway to start.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The programs that are measured.
pub(super) struct Programs {
    node: PathBuf,
    client: PathBuf,
}

/// A running testnet.
pub(super) struct Cluster {
    testnet: for_demo::Cluster,
    client: PathBuf,
}

impl Programs {
    /// Finds the programs beside this one.
    pub(super) fn find() -> Result<Self, Failure> {
        let own = std::env::current_exe().unwrap_or_default();
        let find = |name| {
            find_program(&own, name).ok_or_else(|| {
                let message = format!("there is no {name} beside this program; run `make build`");
                Failure::new(ExitCode::Io, message)
            })
        };
        Ok(Self { node: find("conclave-node")?, client: find("conclave")? })
    }

    /// Starts a testnet, and waits until it has switched to the newest version.
    pub(super) async fn start(&self, case: &Case, directory: &Path) -> Result<Cluster, Failure> {
        let shape = Shape {
            name: "comparison",
            protocol: if case.system == System::Raft { Protocol::Raft } else { Protocol::Pbft },
            replicas: case.replicas,
            clients: 1,
            organizations: &[],
            receipts: false,
            rejoin_interval_ms: None,
        };
        let mut testnet = for_demo::Cluster::start(&self.node, directory, &shape)?;
        let client = testnet.clients[0].clone();
        let has_switched =
            |_: &_| (client.cluster_version() == ClusterVersion::NEWEST).then_some(());
        testnet.until("the newest version", has_switched).await?;
        testnet.all_caught_up("the replicas to see each other").await?;
        client.close().await;
        Ok(Cluster { testnet, client: self.client.clone() })
    }
}

impl Cluster {
    pub(super) async fn load(
        &self,
        case: &Case,
        sizes: Sizes,
        warm_up: Duration,
        duration: Duration,
    ) -> Result<Sample, Failure> {
        let client = || self.testnet.new_client(0).map(|client| client.with_timeout(TIMEOUT));
        let run = || -> Result<_, Failure> {
            Ok(coordination::Run { clients: [client()?, client()?], warm_up, duration })
        };
        match case.load {
            Load::Requests => self.bench(case, warm_up, duration).await,
            Load::Gateway => {
                let (_gateway, address) = self.start_gateway().await?;
                let measured = etcd::load(address, case, warm_up, duration).await;
                measured.map_err(|error| gateway_failed(&error.to_string()))
            }
            Load::Watchers => run()?.watchers(sizes).await,
            Load::Leases => run()?.leases(sizes).await,
            Load::Handovers => run()?.handovers().await,
        }
    }

    async fn bench(
        &self,
        case: &Case,
        warm_up: Duration,
        duration: Duration,
    ) -> Result<Sample, Failure> {
        let mut command = self.command();
        command.args(["bench", "-w", "json"]).args(options(case));
        for (option, time) in [("--warm-up", warm_up), ("--duration", duration)] {
            command.args([option, &format!("{}ms", time.as_millis())]);
        }
        let [out, log] =
            ["bench.json", "bench.log"].map(|it| self.testnet.genesis.with_file_name(it));
        let succeeded = Process::start(&mut command, &out, &log)?.succeeds().await;
        let failed = |why: &str| Failure::new(ExitCode::Error, format!("conclave bench: {why}"));
        if !succeeded {
            return Err(failed(read(&log)?.trim()));
        }
        serde_json::from_str(&read(&out)?).map_err(|error| failed(&error.to_string()))
    }

    /// Starts the gateway, and waits until it has printed its address.
    async fn start_gateway(&self) -> Result<(Process, SocketAddr), Failure> {
        let mut command = self.command();
        command.args(["gateway", "--listen", "127.0.0.1:0"]);
        let [out, log] =
            ["gateway.out", "gateway.log"].map(|it| self.testnet.genesis.with_file_name(it));
        let (gateway, started) = (Process::start(&mut command, &out, &log)?, Instant::now());
        while started.elapsed() < TIMEOUT {
            let line = read(&out)?;
            let address = line.strip_suffix('\n').and_then(|line| line.rsplit_once("http://"));
            if let Some(address) = address.and_then(|(_, address)| address.parse().ok()) {
                return Ok((gateway, address));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(gateway_failed(&format!("it does not serve: {}", read(&log)?.trim())))
    }

    /// `conclave` with the client's home.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.client);
        command.arg("--home").arg(self.testnet.genesis.with_file_name("client0"));
        command.args(["--timeout", &format!("{}s", TIMEOUT.as_secs())]);
        command
    }
}

fn read(path: &Path) -> Result<String, Failure> {
    read_to_string(path).map_err(|error| Failure::file("read", path, &error))
}

fn gateway_failed(why: &str) -> Failure {
    Failure::new(ExitCode::Error, format!("conclave gateway: {why}"))
}

/// The options of `conclave bench` for this load.
fn options(case: &Case) -> impl Iterator<Item = String> {
    let Case { clients, puts, identities, receipts, reads, .. } = *case;
    let options = [
        (true, format!("--size={VALUE_BYTES}")),
        (true, format!("--clients={clients}")),
        (puts > 1, format!("--ops-per-transaction={puts}")),
        (identities > 1, format!("--identities={identities}")),
        (receipts, "--receipts".to_owned()),
        (reads, "--reads=linearizable".to_owned()),
    ];
    options.into_iter().filter_map(|(applies, option)| applies.then_some(option))
}
