//! A cluster on this machine: its processes, and the status that its replicas report.

pub(in crate::cli) mod network;
pub(in crate::cli) mod node;
pub(in crate::cli) mod process;
pub(in crate::cli) mod writers;

pub mod proxy;

use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::frames::client_wire::NodeStatus;
use conclave_protocol::protocols::{EngineKind, Protocol};
use conclave_protocol::version::ClusterVersion;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::cli::common::run_blocking;
use crate::cli::output::{Failure, printable_start};
use network::Network;
use node::{Node, run_node};

/// By default, the longest wait for a change in the cluster, which usually takes seconds.
const PATIENCE: Duration = Duration::from_secs(60);

/// The interval at which the replicas are asked for their status while something is awaited.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The pause after each transfer of the lead.
const TRANSFER_PAUSE: Duration = Duration::from_millis(250);

/// The first wait for the replicas' status. A live replica answers within milliseconds, unless the machine is overloaded.
const STATUS_TIME: Duration = Duration::from_millis(400);

/// A replica that is at most this many blocks behind the highest one has caught up: under load it is always a little
/// behind.
const LAG_MAX: u64 = 8;

/// Characters shown of a text that a replica sent: one of the demonstration's replicas lies.
const WORDS_MAX: usize = 40;

/// The size and the settings of a new cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shape<'a> {
    /// The cluster's name.
    pub name: &'a str,
    /// The protocol by which the replicas agree.
    pub protocol: Protocol,
    /// The number of replicas.
    pub replicas: usize,
    /// The first is an admin, the others are writers.
    pub clients: usize,
    /// Further writers, which have homes but are not connected.
    pub spare_clients: usize,
    /// The organizations, to which replicas and clients are assigned in turn; if empty, each replica has one of its
    /// own.
    pub organizations: &'a [&'a str],
    /// Whether the clients' answers can be kept as receipts.
    pub receipts: bool,
    /// The least time between two rejoins of one replica that lost its disk; `None` for the default.
    pub rejoin_interval_ms: Option<u64>,
}

impl Shape<'_> {
    /// Lets `conclave-node testnet` write the genesis and all homes to `out`, and returns those of the replicas. There
    /// is one host for all replicas, or one for each. `more` are further arguments of that command.
    pub fn make_homes(
        &self,
        binary: &Path,
        hosts: &[Ipv4Addr],
        out: &Path,
        more: &[&str],
    ) -> Result<Vec<PathBuf>, Failure> {
        let (replicas, clients) =
            (self.replicas.to_string(), (self.clients + self.spare_clients).to_string());
        let hosts = hosts.iter().map(Ipv4Addr::to_string).collect::<Vec<_>>().join(",");
        let (organizations, to) = (self.organizations.join(","), out.to_string_lossy());
        let mut arguments = vec!["testnet", "--protocol", self.protocol.name()];
        arguments.extend(["--replicas", &replicas, "--clients", &clients]);
        arguments.extend(["--name", self.name, "--hosts", &hosts, "--out", &to]);
        if !self.organizations.is_empty() {
            arguments.extend(["--organizations", &organizations]);
        }
        let rejoin_interval_ms = self.rejoin_interval_ms.map(|ms| ms.to_string());
        if let Some(ms) = &rejoin_interval_ms {
            arguments.extend(["--rejoin-interval-ms", ms]);
        }
        arguments.extend(more);
        let made = run_node(binary, &arguments)?;
        if !made.status.success() {
            let said = String::from_utf8_lossy(&made.stderr).trim().to_owned();
            return Err(Failure::new(ExitCode::Error, format!("cannot make a cluster: {said}")));
        }
        Ok((0..self.replicas).map(|id| out.join(format!("node{id}"))).collect())
    }
}

/// The replicas of a cluster, and clients connected to them.
pub struct Cluster {
    /// The replicas, by their numbers.
    pub nodes: Vec<Node>,
    /// A client for each client's home.
    pub clients: Vec<Client>,
    /// The path of `conclave-node`.
    pub binary: PathBuf,
    /// The path of the genesis file.
    pub genesis: PathBuf,
    receipts: bool,
    patience: Option<Duration>,
    _network: Network,
}

impl Cluster {
    /// Makes the homes and starts all replicas.
    pub fn start(binary: &Path, directory: &Path, shape: &Shape<'_>) -> Result<Self, Failure> {
        let mut cluster = Self::make(binary, directory, shape)?;
        cluster.run()?;
        Ok(cluster)
    }

    /// Starts all replicas.
    pub fn run(&mut self) -> Result<(), Failure> {
        self.nodes.iter_mut().try_for_each(Node::start)
    }

    /// Makes the homes, and the clients, which wait until replicas run.
    pub fn make(binary: &Path, directory: &Path, shape: &Shape<'_>) -> Result<Self, Failure> {
        let (network, out) = (Network::take(), directory.join("cluster"));
        let ports = ["--base-port", &network.base_port().to_string()];
        let homes = shape.make_homes(binary, &[network.host(0)], &out, &ports)?;
        let nodes = homes.into_iter().map(|home| Node::new(binary, home)).collect();
        let mut cluster = Self {
            nodes,
            clients: Vec::new(),
            binary: binary.into(),
            genesis: out.join("genesis.toml"),
            receipts: shape.receipts,
            patience: None,
            _network: network,
        };
        let clients = (0..shape.clients).map(|id| cluster.new_client(id));
        cluster.clients = clients.collect::<Result<_, _>>()?;
        Ok(cluster)
    }

    /// Sets the longest wait for a change in the cluster, which is also the timeout of its clients.
    pub fn set_patience(&mut self, patience: Duration) {
        self.patience = Some(patience);
        self.clients.iter_mut().for_each(|it| *it = it.clone().with_timeout(patience));
    }

    /// The longest wait for a change in the cluster.
    pub fn patience(&self) -> Duration {
        self.patience.unwrap_or(PATIENCE)
    }

    /// Adds the replica with the next number, whose home has been made beside the others. It does not run yet.
    pub fn add_node(&mut self) -> &mut Node {
        let id = self.nodes.len();
        self.nodes.push(Node::new(&self.binary, self.genesis.with_file_name(format!("node{id}"))));
        &mut self.nodes[id]
    }

    /// The home of client `id`.
    pub fn client_home(&self, id: usize) -> PathBuf {
        self.genesis.with_file_name(format!("client{id}"))
    }

    /// Another client with the home of client `id`. It does not know yet which replica leads.
    pub fn new_client(&self, id: usize) -> Result<Client, Failure> {
        let home = ClientHome::load(self.client_home(id))?;
        let client = if self.receipts {
            Client::connect(home)?
        } else {
            Client::connect_without_receipts(home)?
        };
        Ok(self.patience.into_iter().fold(client, Client::with_timeout))
    }

    /// The current status of each replica, by its number; `None` if it does not answer.
    pub async fn status(&self) -> Result<Vec<Option<NodeStatus>>, Failure> {
        self.status_within(STATUS_TIME).await
    }

    async fn status_within(&self, time: Duration) -> Result<Vec<Option<NodeStatus>>, Failure> {
        let rows = self.clients[0].status(time).await?;
        let of = |id: usize| {
            let row = rows.iter().find(|row| usize::from(row.member.id.0) == id)?;
            row.status.as_deref().ok().cloned()
        };
        Ok((0..self.nodes.len()).map(of).collect())
    }

    /// Polls the replicas' status until `found` returns a value. It is an error if a replica ends by itself meanwhile.
    pub async fn until<T>(
        &mut self,
        what: &str,
        mut found: impl FnMut(&[Option<NodeStatus>]) -> Option<T>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        loop {
            let status = self.status_within(STATUS_TIME + began.elapsed() / 10).await?;
            if let Some(answer) = found(&status) {
                return Ok(answer);
            }
            self.require_running(what)?;
            if began.elapsed() > self.patience() {
                let seen: Vec<String> = status.iter().map(summary).collect();
                return Err(Failure::new(
                    ExitCode::Interrupted,
                    format!(
                        "waited {} s for {what}; replicas: {}",
                        self.patience().as_secs(),
                        seen.join("; ")
                    ),
                ));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    pub(in crate::cli) fn require_running(&mut self, awaited: &str) -> Result<(), Failure> {
        match self.nodes.iter_mut().find_map(|node| node.is_dead().then_some(&*node)) {
            Some(dead) => Err(dead.failed(&format!("ended by itself while waiting for {awaited}"))),
            None => Ok(()),
        }
    }

    /// Waits until every replica votes, is connected to all others, and has executed nearly as much as the highest.
    pub async fn all_caught_up(&mut self, what: &str) -> Result<Vec<NodeStatus>, Failure> {
        let members: Vec<bool> = self.nodes.iter().map(Node::is_member).collect();
        let replicas = members.iter().filter(|is_member| **is_member).count();
        self.until(what, |rows| {
            let rows = rows.iter().zip(&members).filter(|(_, is_member)| **is_member);
            let all: Vec<NodeStatus> = rows.filter_map(|(row, _)| row.clone()).collect();
            let highest = all.iter().map(|status| status.height.0).max()?;
            let ready = |status: &NodeStatus| {
                status.engine.normal
                    && (status.peers_up as usize).saturating_add(1) >= replicas
                    && status.height.0.saturating_add(LAG_MAX) >= highest
            };
            (all.len() == replicas && all.iter().all(ready)).then_some(all)
        })
        .await
    }

    /// Waits until a new cluster has switched its version and named its owners, which it does in its first seconds.
    pub async fn until_owners_can_deploy(&mut self) -> Result<(), Failure> {
        let deadline = Instant::now() + self.patience();
        while Instant::now() < deadline {
            if let Ok(it) = self.clients[0].overview().await
                && it.configuration.has(ClusterVersion::NEWEST)
                && it
                    .configuration
                    .members
                    .iter()
                    .all(|voter| it.governance.owner_of(voter.id).is_some())
            {
                return Ok(());
            }
            self.require_running("the owners")?;
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Err(Failure::new(
            ExitCode::Error,
            "the cluster has not switched its version and named its owners",
        ))
    }

    /// The primary or leader, as a majority of the replicas name it. Where they propose in turn, this is the proposer
    /// that one of them names, since under load each is at another height.
    pub async fn primary(&mut self) -> Result<usize, Failure> {
        let majority = self.nodes.len() / 2 + 1;
        self.until("a primary", |rows| {
            if let Some(proposer) = rows.iter().flatten().find_map(|it| it.engine.proposer()) {
                return Some(usize::from(proposer.0));
            }
            let named: Vec<u16> =
                rows.iter().flatten().filter_map(|status| Some(status.engine.primary?.0)).collect();
            let agreed = named
                .iter()
                .find(|id| named.iter().filter(|other| other == id).count() >= majority);
            agreed.map(|id| usize::from(*id))
        })
        .await
    }

    /// Lets this replica lead, as the leaders' operators would. Where replicas propose in turn, its turn comes anyway.
    pub async fn give_lead(&mut self, id: usize) -> Result<(), Failure> {
        let (began, count, mut refusal) = (Instant::now(), self.nodes.len(), Vec::new());
        let rotates = EngineKind::of(self.clients[0].genesis()).rotates();
        while began.elapsed() < self.patience() {
            let leader = self.primary().await?;
            if leader == id || rotates {
                return Ok(());
            }
            let mut turns = (1..count).map(|step| (leader + step) % count);
            let next = turns.find(|it| self.nodes[*it].is_member()).unwrap_or(id);
            // The leader refuses until it has heard that a restarted replica has caught up. It also refuses to skip members twice
            // in ten minutes, which its successor may still do.
            for to in [id, next].map(|it| it.to_string()) {
                let (binary, home) = (self.binary.clone(), self.nodes[leader].home.clone());
                let transfer = move || {
                    run_node(
                        &binary,
                        &["transfer-leadership", "--home", &home.to_string_lossy(), "--to", &to],
                    )
                };
                let output = run_blocking(transfer).await?;
                if output.status.success() {
                    break;
                }
                refusal = output.stderr;
            }
            tokio::time::sleep(TRANSFER_PAUSE).await;
        }
        let refusal = String::from_utf8_lossy(&refusal);
        Err(Failure::new(
            ExitCode::Error,
            format!("replica {id} does not come to lead: {}", refusal.trim()),
        ))
    }

    /// Closes the clients and stops every replica in order.
    pub async fn stop(mut self) -> Result<(), Failure> {
        for client in &self.clients {
            client.close().await;
        }
        for node in &mut self.nodes {
            node.stop().await?;
        }
        Ok(())
    }
}

fn summary(status: &Option<NodeStatus>) -> String {
    match status {
        None => "silent".into(),
        Some(status) => format!(
            "{} {} at {} in view {} with {} peers{}",
            status.replica,
            printable_start(&status.engine.role, WORDS_MAX),
            status.height,
            status.engine.view,
            status.peers_up,
            if status.engine.normal { "" } else { ", not voting" }
        ),
    }
}
