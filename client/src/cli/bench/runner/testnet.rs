//! A new cluster of Conclave for one run, and its measurement under the load of `conclave bench`.

use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_config::home::client_config::{ClientHome, FILE_NAME};
use conclave_config::home::consent_file::ConsentFile;
use conclave_config::home::node_config::{NodeConfig, NodeHome};
use conclave_protocol::version::ClusterVersion;
use serde::{Deserialize, Serialize};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

use super::counters::{Counters, PerOperation};
use super::machine::CpuTime;
use crate::cli::bench::load::{Load, Requests};
use crate::cli::bench::loops::Loops;
use crate::cli::bench::recorder::{Recorder, Summary};
use crate::cli::cluster::proxy::{Link, Proxies, behind};
use crate::cli::cluster::{Cluster, Shape};
use crate::cli::common::closing;
use crate::cli::output::Failure;

/// A cluster in which each replica has an organization of its own. Dropping it kills the replicas and removes their
/// files.
pub struct Testnet {
    /// The replicas.
    pub cluster: Cluster,
    /// The addresses of their metrics.
    metrics: Vec<SocketAddr>,
    /// Fields are dropped in order, so the replicas are gone before their files.
    _directory: TempDir,
}

/// The result of a load.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Measurement {
    /// The counts and latencies.
    #[serde(flatten)]
    pub load: Summary,
    /// The requests for each signature of a client; `None` if nothing was signed.
    pub mean_bundle: Option<f64>,
    /// `None` if the counters of a replica could not be read.
    pub per_operation: Option<PerOperation>,
    /// How busy the machine's processors were; `None` where the system does not tell.
    pub busy_percent: Option<f64>,
}

/// The resources that the machine and a testnet had used at one moment.
pub(in crate::cli::bench) type Used = (CpuTime, Option<Counters>);

impl Measurement {
    /// The figures of a load that ran between these moments. It is an error if most requests failed.
    pub(in crate::cli::bench) fn of(
        recorder: &Recorder,
        [before, after]: [Used; 2],
    ) -> Result<Self, Failure> {
        recorder.verdict()?;
        let (load, counters) = (recorder.summary(), before.1.zip(after.1));
        let per_operation =
            counters.and_then(|(before, after)| before.per_operation(&after, load.operations));
        Ok(Self {
            load,
            mean_bundle: None,
            per_operation,
            busy_percent: before.0.busy_until(after.0),
        })
    }
}

impl Testnet {
    /// The longest wait for a reply. A large cluster on one machine takes seconds.
    pub const TIMEOUT: Duration = Duration::from_secs(60);

    /// Makes the homes for replicas of the program `node`, which may be changed before [`Self::run`].
    pub fn make(node: &Path, directory: TempDir, shape: Shape<'_>) -> Result<Self, Failure> {
        let cluster = Cluster::make(
            node,
            directory.path(),
            &Shape { name: "comparison", clients: 1, ..shape },
        )?;
        let metrics = cluster.nodes.iter().map(|node| {
            let missing = || Failure::new(ExitCode::Error, "a replica has no http_address");
            NodeConfig::load(&node.home)?.http_address.ok_or_else(missing)
        });
        Ok(Self { metrics: metrics.collect::<Result<_, _>>()?, cluster, _directory: directory })
    }

    /// Puts proxies between the replicas, which do not run yet.
    pub fn proxies(&self) -> Result<Proxies, Failure> {
        let homes = Vec::from_iter(self.cluster.nodes.iter().map(|node| node.home.as_path()));
        Proxies::before(&self.cluster.genesis, &homes, &[], |_, front| behind(front))
    }

    /// Moves these clients' homes to one host of the proxies, which has this link to each replica.
    pub fn move_clients(
        &self,
        clients: impl IntoIterator<Item = usize>,
        (proxies, host): (&Proxies, usize),
        link: Link,
    ) -> Result<(), Failure> {
        let mut addresses = "\n[addresses]\n".to_owned();
        for (id, node) in self.cluster.nodes.iter().enumerate() {
            let back = NodeHome::load(&node.home)?.client_listen_address;
            let front = proxies.relay_clients([host, id], ((back.ip(), 0).into(), back), link)?;
            addresses += &format!("{id} = \"{front}\"\n");
        }
        clients.into_iter().try_for_each(|id| {
            let path = self.cluster.client_home(id).join(FILE_NAME);
            let changed =
                fs::read_to_string(&path).and_then(|text| fs::write(&path, text + &addresses));
            changed.map_err(|error| Failure::file("change", &path, &error))
        })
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

    /// A client with connections and a session of its own. Client 0 is an admin.
    pub fn connect(&self, client: usize, receipts: bool) -> Result<Client, Failure> {
        let connect = if receipts { Client::connect } else { Client::connect_without_receipts };
        Ok(connect(ClientHome::load(self.cluster.client_home(client))?)?
            .with_timeout(Self::TIMEOUT))
    }

    /// Runs the loops with a new client.
    pub async fn measure(&self, loops: &Loops) -> Result<Measurement, Failure> {
        self.measure_requests(loops, &Requests::Store).await
    }

    pub(in crate::cli::bench) async fn measure_requests(
        &self,
        loops: &Loops,
        requests: &Requests,
    ) -> Result<Measurement, Failure> {
        let (client, home) =
            (self.connect(0, loops.receipts)?, ClientHome::load(self.cluster.client_home(0))?);
        let measure = async |load: &Load<'_>| {
            let (used, mean_bundle) = load.run(async || self.used().await).await?;
            Ok(Measurement { mean_bundle, ..Measurement::of(&load.recorder.borrow(), used)? })
        };
        closing(&client, Load::with((&client, home), loops, requests, measure)).await
    }

    pub(in crate::cli::bench) async fn used(&self) -> Used {
        (CpuTime::now(), Counters::read(&self.metrics).await.ok())
    }
}
