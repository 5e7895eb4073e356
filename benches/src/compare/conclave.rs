//! A build of Conclave as a side: its testnets, under the load of `conclave bench`, of etcd's clients through
//! `conclave gateway`, or of watches, leases and locks.

use conclave_client::Client;
use conclave_client::cli::for_demo::{
    Keys, Loops, Measurement, Node, Owners, Process, Shape, Testnet, find_program, log_to,
};
use conclave_client::cli::output::Failure;
use conclave_client::cli::proxy::{CLIENTS, Link, Proxies};
use conclave_config::ExitCode;
use futures_util::future::try_join_all;
use std::fs::{File, read_to_string};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

use super::figures::Sample;
use super::plan::{
    Case, DELAY, Load, OCCASIONAL_WRITERS, STEADY_RATE, Sizes, VALUE_BYTES, at_rate,
};
use super::program::output_of;
use super::restarts::{Balancer, Nodes};
use super::{POLL_INTERVAL, calls, coordination, etcd};

/// The programs that are measured.
pub(super) struct Programs {
    node: PathBuf,
    client: PathBuf,
}

/// A running testnet.
pub(super) struct Cluster {
    testnet: Testnet,
    client: PathBuf,
    is_baseline: bool,
    _proxies: Option<Proxies>,
}

impl Programs {
    /// Finds the programs beside this one.
    pub(super) fn find() -> Result<Self, Failure> {
        Ok(Self { node: find("conclave-node")?, client: find("conclave")? })
    }

    /// The programs of another build.
    pub(super) fn in_directory(directory: &Path) -> Self {
        Self { node: directory.join("conclave-node"), client: directory.join("conclave") }
    }

    /// Checks that both programs run, and returns the node's name for its version.
    pub(super) fn version(&self) -> Result<String, Failure> {
        output_of(Command::new(&self.client).arg("--version"))?;
        Ok(output_of(Command::new(&self.node).arg("--version"))?.trim().to_owned())
    }

    /// Starts a testnet, and waits until it is ready for a load.
    pub(super) async fn start(&self, case: &Case, directory: TempDir) -> Result<Cluster, Failure> {
        let protocol = case.system.protocol().unwrap_or_default();
        // The baseline has no program with the native bank, and modules need none.
        let is_native = case.load.calls_the_bank() && !case.baseline;
        let node = if is_native { &find("conclave-bank-node")? } else { &self.node };
        let spare_clients = OCCASIONAL_WRITERS as usize;
        let shape = Shape { protocol, replicas: case.replicas, spare_clients, ..Shape::default() };
        let mut testnet = Testnet::make(node, directory, shape)?;
        let proxies = case.distant.then(|| testnet.proxies()).transpose()?;
        if let Some(proxies) = &proxies {
            let link = Link { delay: DELAY, ..Link::GOOD };
            proxies.set_all(link);
            testnet.move_clients(0..=spare_clients, (proxies, CLIENTS), link)?;
        }
        testnet.run().await?;
        if case.load.calls_the_bank() {
            let owners = Owners::of(&mut testnet.cluster).await?;
            owners
                .deploy(("bank", 1), calls::SETUP.to_owned(), calls::module(case.load), false)
                .await?;
        }
        Ok(Cluster {
            testnet,
            client: self.client.clone(),
            is_baseline: case.baseline,
            _proxies: proxies,
        })
    }
}

impl Cluster {
    pub(super) fn processes(&self) -> Vec<u32> {
        self.testnet.cluster.nodes.iter().filter_map(Node::process_id).collect()
    }

    /// Kills all replicas and starts them again. Returns the time until a write succeeds.
    pub(super) async fn restart(&mut self) -> Result<Duration, Failure> {
        self.testnet.cluster.nodes.iter_mut().for_each(Node::kill);
        let started = Instant::now();
        self.testnet.run().await?;
        self.connect(0)?.put(b"bench/restart", b"").await?;
        Ok(started.elapsed())
    }

    /// Restarts each replica once under steady puts. The client library finds the replicas that serve by itself.
    pub(super) async fn restart_in_turn(&mut self) -> Result<Sample, Failure> {
        let (client, replicas) = (self.connect(0)?, self.processes().len());
        let put = async || Ok(client.put(b"bench/restart", &[0; VALUE_BYTES]).await.map(drop)?);
        Balancer::default().restart_all(self, replicas, put).await
    }

    pub(super) async fn load(
        &self,
        load: Load,
        loops: &Loops,
        sizes: Sizes,
    ) -> Result<Sample, Failure> {
        let run = || -> Result<_, Failure> {
            let clients = [self.connect(0)?, self.connect(0)?];
            Ok(coordination::CoordinationRun {
                clients,
                warm_up: loops.warm_up,
                duration: loops.duration,
            })
        };
        match load {
            // The random keys of earlier releases do not mix with those of the run before.
            Load::Requests if self.is_baseline && loops.keys == Keys::default() => {
                self.bench(loops).await
            }
            Load::Steady => self.put_at_rate(STEADY_RATE, 0..=0, loops).await,
            Load::Commands => self.commands(loops).await,
            Load::Requests | Load::Flood | Load::Unequal | Load::Restarts => {
                let Measurement { load, mean_bundle, per_operation, .. } =
                    self.testnet.measure(loops).await?;
                Ok(Sample {
                    cpu_us_per_op: per_operation.map(|it| it.cpu_us),
                    mean_bundle,
                    ..load.into()
                })
            }
            Load::Gateway => {
                let (_gateway, address) = self.start_gateway().await?;
                etcd::load(address, loops).await.map_err(|error| gateway_failed(&error.to_string()))
            }
            Load::Calls | Load::Module => {
                calls::by_library(&self.connect(0)?, loops).await.map_err(load_failed)
            }
            Load::Endless | Load::Payrolls => {
                calls::puts_beside(&self.connect(1)?, &self.connect(0)?, loops)
                    .await
                    .map_err(load_failed)
            }
            Load::Json => {
                let (_gateway, address) = self.start_gateway().await?;
                calls::by_json(address, loops)
                    .await
                    .map_err(|error| gateway_failed(&error.to_string()))
            }
            Load::Watchers => run()?.watchers(sizes).await,
            Load::Leases => run()?.leases(sizes).await,
            Load::Handovers => run()?.handovers().await,
        }
    }

    /// Makes so many puts a second, for which these clients of the testnet take turns.
    pub(super) async fn put_at_rate(
        &self,
        rate: u32,
        clients: RangeInclusive<u32>,
        loops: &Loops,
    ) -> Result<Sample, Failure> {
        let clients = clients.map(|id| self.connect(id)).collect::<Result<Vec<_>, _>>()?;
        let put = async |number: u64| {
            let key = format!("steady/{number}");
            clients[number as usize % clients.len()]
                .put(key.as_bytes(), &vec![0; loops.size])
                .await
                .map(drop)
        };
        // The first put of each opens its session.
        try_join_all((0..clients.len() as u64).map(&put)).await?;
        let loops = at_rate(rate, loops);
        Sample::of(&loops.record(vec![put; loops.clients as usize]).await?)
    }

    fn connect(&self, client: u32) -> Result<Client, Failure> {
        self.testnet.connect(client as usize, false)
    }

    /// The command line, with the home of the testnet's admin.
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.client);
        command.args(arguments).arg("--home").arg(self.testnet.cluster.client_home(0));
        command.arg(format!("--timeout={}s", Testnet::TIMEOUT.as_secs()));
        command
    }

    /// Runs `conclave put` or `conclave get`, one after the other.
    async fn commands(&self, loops: &Loops) -> Result<Sample, Failure> {
        let run = |arguments: &[&str]| output_of(&mut self.command(arguments)).map(drop);
        let put = ["put", "bench/key", &"v".repeat(loops.size)];
        run(&put)?;
        let arguments = if loops.reads.is_some() { &["get", "bench/key"][..] } else { &put };
        Sample::of(&loops.record([async |_| run(arguments)]).await?)
    }

    /// Runs the build's own `conclave bench`, since its client is a part of its speed.
    async fn bench(&self, loops: &Loops) -> Result<Sample, Failure> {
        let mut command = self.command(&["bench", "-w", "json"]);
        command.args([
            format!("--clients={}", loops.clients),
            format!("--identities={}", loops.identities),
            format!("--size={}", loops.size),
            if loops.reads.is_some() {
                "--reads=linearizable".to_owned()
            } else {
                format!("--ops-per-transaction={}", loops.puts)
            },
            format!("--warm-up={}ms", loops.warm_up.as_millis()),
            format!("--duration={}ms", loops.duration.as_millis()),
        ]);
        let (mut bench, [out, log]) = self.spawn(&mut command, "bench")?;
        while bench.ended().is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let failure =
            Failure::new(ExitCode::Error, format!("conclave bench: {}", read(&log)?.trim()));
        serde_json::from_str(&read(&out)?).map_err(|_| failure)
    }

    /// Starts a command, and returns it with the files that get its stdout and stderr.
    fn spawn(&self, command: &mut Command, name: &str) -> Result<(Process, [PathBuf; 2]), Failure> {
        let [out, log] = ["out", "log"]
            .map(|it| self.testnet.cluster.genesis.with_file_name(format!("{name}.{it}")));
        log_to(command, &log)?;
        command.stdout(File::create(&out).map_err(|error| Failure::file("write", &out, &error))?);
        Ok((Process::start(command)?, [out, log]))
    }

    /// Starts the gateway, and waits until it has printed its address.
    async fn start_gateway(&self) -> Result<(Process, SocketAddr), Failure> {
        let mut command =
            self.command(&["gateway", "--listen", "127.0.0.1:0", "--allow-calls", "--stop-on-eof"]);
        let (gateway, [out, log]) = self.spawn(&mut command, "gateway")?;
        let started = Instant::now();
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

impl Nodes for Cluster {
    async fn stop(&mut self, node: usize) -> Result<(), Failure> {
        self.testnet.cluster.nodes[node].stop().await
    }

    async fn start(&mut self, node: usize) -> Result<(), Failure> {
        self.testnet.cluster.nodes[node].start()?;
        self.testnet.cluster.all_caught_up("a restarted replica to catch up").await.map(drop)
    }
}

fn find(name: &str) -> Result<PathBuf, Failure> {
    find_program(&std::env::current_exe().unwrap_or_default(), name).ok_or_else(|| {
        Failure::new(
            ExitCode::Io,
            format!("there is no {name} beside this program; run `make compare`"),
        )
    })
}

fn read(path: &Path) -> Result<String, Failure> {
    read_to_string(path).map_err(|error| Failure::file("read", path, &error))
}

fn load_failed(why: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("{why}"))
}

fn gateway_failed(why: &str) -> Failure {
    Failure::new(ExitCode::Error, format!("conclave gateway: {why}"))
}
