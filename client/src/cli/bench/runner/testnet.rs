//! A new cluster of Conclave for one run, and its measurement under the load of `conclave bench`.

use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_config::home::consent_file::ConsentFile;
use conclave_config::home::node_config::{NodeConfig, NodeHome};
use conclave_protocol::protocols::Protocol;
use conclave_protocol::version::ClusterVersion;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

use super::counters::{Counters, PerOperation};
use super::loops::Loops;
use crate::cli::bench::identities::spread;
use crate::cli::bench::load::{Load, Measured, prepare};
use crate::cli::bench::recorder::Recorder;
use crate::cli::bench::usage::mean_bundle;
use crate::cli::cluster::node::Node;
use crate::cli::cluster::proxy::{listen_on, set_address};
use crate::cli::cluster::{Cluster, Shape};
use crate::cli::output::Failure;

/// A cluster in which each replica has an organization of its own. Dropping it kills the replicas and removes their
/// files.
pub struct Testnet {
    pub(in crate::cli::bench) cluster: Cluster,
    /// The addresses of the replicas' metrics.
    pub(in crate::cli::bench) metrics: Vec<SocketAddr>,
    /// Fields are dropped in order, so the replicas are gone before their files.
    _directory: TempDir,
}

/// The result of a load on a testnet.
#[derive(Debug)]
#[doc(hidden)]
pub struct Measurement {
    /// The counts and latencies.
    pub recorder: Recorder,
    /// The requests for each signature of a client; `None` if nothing was signed.
    pub mean_bundle: Option<f64>,
    /// `None` if the counters of a replica could not be read.
    pub per_operation: Option<PerOperation>,
    /// The decided batches that each replica proposed, by its number; empty if the counters could not be read.
    pub proposals: Vec<f64>,
}

impl Testnet {
    /// The longest wait for a reply. A large cluster on one machine takes seconds.
    pub const TIMEOUT: Duration = Duration::from_secs(60);

    /// Starts replicas of the program `node`, and waits until they are ready for a load.
    pub async fn start(
        node: &Path,
        directory: TempDir,
        protocol: Protocol,
        replicas: usize,
    ) -> Result<Self, Failure> {
        let mut testnet = Self::make(node, directory, protocol, replicas)?;
        testnet.run().await?;
        Ok(testnet)
    }

    /// Makes the homes, which may be changed before [`Self::run`].
    pub fn make(
        node: &Path,
        directory: TempDir,
        protocol: Protocol,
        replicas: usize,
    ) -> Result<Self, Failure> {
        let shape =
            Shape { name: "comparison", protocol, replicas, clients: 4, ..Shape::default() };
        let cluster = Cluster::make(node, directory.path(), &shape)?;
        let metrics = cluster.nodes.iter().map(|node| http_address(&node.home));
        Ok(Self { metrics: metrics.collect::<Result<_, _>>()?, cluster, _directory: directory })
    }

    /// Lets the replicas listen elsewhere, for peers and for clients. `back` returns that place for an address in the genesis.
    pub fn listen_behind(
        &self,
        back: impl Fn(SocketAddr) -> Result<SocketAddr, Failure>,
    ) -> Result<(), Failure> {
        for node in &self.cluster.nodes {
            let home = NodeHome::load(&node.home)?;
            listen_on(&node.home, back(home.listen_address)?)?;
            set_address(&node.home, "client_listen_address", back(home.client_listen_address)?)?;
        }
        Ok(())
    }

    /// Kills all replicas.
    pub fn kill(&mut self) {
        self.cluster.nodes.iter_mut().for_each(Node::kill);
    }

    /// Stops one replica in order, as for maintenance.
    pub async fn stop_replica(&mut self, id: usize) -> Result<(), Failure> {
        self.cluster.nodes[id].stop().await
    }

    /// Starts a stopped replica, and waits until it has caught up.
    pub async fn start_replica(&mut self, id: usize) -> Result<(), Failure> {
        self.cluster.nodes[id].start()?;
        self.cluster.all_caught_up("a restarted replica to catch up").await.map(drop)
    }

    /// Starts the replicas. Waits until they have switched to their newest version, since a write costs something else
    /// before that, and until all of them vote.
    pub async fn run(&mut self) -> Result<(), Failure> {
        self.cluster.run()?;
        let client = self.cluster.clients[0].clone();
        let consent = ConsentFile::of_home(&self.cluster.nodes[0].home)?;
        let newest = consent.map_or(ClusterVersion::FIRST, |consent| consent.version);
        let has_switched = |_: &_| (client.cluster_version() == newest).then_some(());
        self.cluster.until("the newest version", has_switched).await?;
        self.cluster.all_caught_up("the replicas to see each other").await.map(drop)
    }

    /// The ids of the replicas' processes.
    pub fn processes(&self) -> Vec<u32> {
        self.cluster.nodes.iter().filter_map(|node| node.process_id()).collect()
    }

    /// The home of the testnet's client, which is an admin.
    pub fn home(&self) -> PathBuf {
        self.cluster.genesis.with_file_name("client0")
    }

    /// A client with connections and a session of its own.
    pub fn connect(&self, receipts: bool) -> Result<Client, Failure> {
        let connect = if receipts { Client::connect } else { Client::connect_without_receipts };
        Ok(connect(ClientHome::load(self.home())?)?.with_timeout(Self::TIMEOUT))
    }

    /// Runs the loops with a new client. It is an error if no request gets a reply.
    pub async fn measure(&self, loops: &Loops) -> Result<Measurement, Failure> {
        let (client, home) = (self.connect(loops.receipts)?, ClientHome::load(self.home())?);
        let measured = async {
            prepare(&client, loops.size).await?;
            let run = async |senders| self.run_loops(loops, &client, senders).await;
            spread(&client, home, loops.identities, run).await
        };
        let measured = measured.await;
        client.close().await;
        measured
    }

    async fn run_loops(
        &self,
        loops: &Loops,
        client: &Client,
        senders: Vec<Client>,
    ) -> Result<Measurement, Failure> {
        let write = async |puts| client.transact(&puts).await.map(drop);
        let workload = loops.workload(client.prefix(), write).await?;
        let window = loops.window();
        let load = Load::new(senders, workload, window, None, 0);
        let read = async || (load.signing(), Counters::read(&self.metrics).await.ok());
        let at_start = async {
            tokio::time::sleep_until(window.start.into()).await;
            read().await
        };
        let at_end = async {
            load.closed(loops.clients).await;
            read().await
        };
        let ((signed_before, before), (signed_after, after)) = tokio::join!(at_start, at_end);
        let Measured { recorder, first_failure } = load.finish()?;
        recorder.verdict(first_failure.as_deref())?;
        let counters = before.zip(after);
        Ok(Measurement {
            mean_bundle: mean_bundle(signed_before, signed_after),
            per_operation: counters
                .as_ref()
                .and_then(|(before, after)| before.per_operation(after, recorder.operations())),
            proposals: counters.map_or(Vec::new(), |(before, after)| before.proposals(&after)),
            recorder,
        })
    }
}

fn http_address(home: &Path) -> Result<SocketAddr, Failure> {
    NodeConfig::load(home)?.http_address.ok_or_else(|| {
        Failure::new(ExitCode::Error, format!("{} has no http_address", home.display()))
    })
}
