//! A cluster of etcd with fsync and without TLS, under the same load as `conclave bench` makes.
//!
//! The clients call the leader, which spares etcd a hop, and are counted by the recorder of `conclave bench`.

use conclave_client::cli::for_demo::Loops;
use conclave_client::cli::output::Failure;
use conclave_config::ExitCode;
use conclave_etcd::messages::Empty;
use conclave_etcd::messages::cluster::StatusResponse;
use conclave_etcd::messages::kv::{
    PutRequest, RangeRequest, RangeResponse, Request, RequestOp, TxnRequest,
};
use conclave_protocol::kv::{Operation, Transaction};
use futures_util::future::try_join_all;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::time::timeout;

use super::POLL_INTERVAL;
use super::figures::Sample;
use super::grpc::{Connection, Error};
use super::plan::{Case, VALUE_BYTES};
use super::program::{Hosts, Installed};
use super::restarts::{Balancer, Nodes};

/// The most connections that the clients share.
const CONNECTIONS_MAX: u32 = 16;

/// The size at which etcd refuses writes; its default of 2 GiB would end the plot of growth early.
const QUOTA_BYTES: u64 = 64 << 30;

/// The ports of each node, on a loopback address that it has to itself.
const CLIENT_PORT: u16 = 23790;
const PEER_PORT: u16 = 23800;

/// The longest wait for a leader, and for the last replies of a load.
const PATIENCE: Duration = Duration::from_secs(60);

/// An installed etcd.
pub(super) struct Program(pub(super) Installed);

/// The running nodes.
pub(super) struct Cluster {
    pub(super) hosts: Hosts,
    client_addresses: Vec<SocketAddr>,
}

impl Program {
    /// The given program, which has to run, or else `etcd` if it is installed.
    pub(super) fn find(given: Option<&Path>) -> Result<Option<Self>, Failure> {
        let version = |text: &str| {
            Some(text.lines().find_map(|it| it.strip_prefix("etcd Version: "))?.to_owned())
        };
        Ok(Installed::find(given, "etcd", "--version", version)?.map(Self))
    }

    /// Starts the nodes, and waits until one leads.
    pub(super) async fn start(&self, case: &Case, mut hosts: Hosts) -> Result<Cluster, Failure> {
        let addresses = |port| {
            Vec::from_iter(
                (0..case.replicas).map(|id| SocketAddr::from((hosts.network.host(id), port))),
            )
        };
        let (client_addresses, peers) = (addresses(CLIENT_PORT), addresses(PEER_PORT));
        let members = Vec::from_iter(
            peers.iter().enumerate().map(|(id, it)| format!("node{id}=http://{it}")),
        );
        for (id, (client, peer)) in client_addresses.iter().zip(peers).enumerate() {
            let mut node = Command::new(&self.0.path);
            node.arg("--data-dir").arg(hosts.directory.path().join(id.to_string())).args([
                format!("--name=node{id}"),
                format!("--listen-client-urls=http://{}", hosts.listen(*client)?),
                format!("--advertise-client-urls=http://{client}"),
                format!("--listen-peer-urls=http://{}", hosts.listen(peer)?),
                format!("--initial-advertise-peer-urls=http://{peer}"),
                format!("--initial-cluster={}", members.join(",")),
                format!("--quota-backend-bytes={QUOTA_BYTES}"),
            ]);
            node.args(["--logger=zap", "--log-level=error"]);
            hosts.start(node)?;
        }
        let cluster = Cluster { hosts, client_addresses };
        let log =
            |error| failed(format_args!("{error}; its log ends: {}", cluster.hosts.last_words()));
        cluster.leader().await.map_err(log)?;
        Ok(cluster)
    }
}

impl Cluster {
    pub(super) async fn load(&self, loops: &Loops) -> Result<Sample, Failure> {
        let leader = self.leader().await.map_err(failed)?;
        load(leader, loops).await.map_err(failed)
    }

    /// Restarts each node once under steady puts.
    pub(super) async fn restart_in_turn(&mut self) -> Result<Sample, Failure> {
        let (nodes, balancer) = (self.client_addresses.clone(), Balancer::default());
        let put = async || balancer.put(&nodes, put_once).await;
        balancer.restart_all(self, nodes.len(), put).await
    }

    /// Waits until a node leads, and returns its address for clients.
    async fn leader(&self) -> Result<SocketAddr, Error> {
        let search = async {
            loop {
                for address in &self.client_addresses {
                    if is_leader(*address).await.unwrap_or(false) {
                        return *address;
                    }
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        timeout(PATIENCE, search).await.map_err(|_| "no node leads".into())
    }
}

impl Nodes for Cluster {
    async fn stop(&mut self, node: usize) -> Result<(), Failure> {
        self.hosts.stop(node).await
    }

    async fn start(&mut self, node: usize) -> Result<(), Failure> {
        self.hosts.start_again(node)?;
        let serves = async {
            while put_once(self.client_addresses[node], 0).await.is_err() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        timeout(PATIENCE, serves).await.map_err(|_| failed("a restarted node does not serve"))
    }
}

/// Makes one put, on a connection of its own.
async fn put_once(server: SocketAddr, number: usize) -> Result<(), Error> {
    let put = Transaction::put(format!("once/{number}"), vec![0; VALUE_BYTES]);
    write(&Connection::open(server).await?, puts(put)).await
}

/// Runs the loops on any server of etcd's API.
pub(super) async fn load(server: SocketAddr, loops: &Loops) -> Result<Sample, Error> {
    let measured = timeout(loops.warm_up + loops.duration + PATIENCE, run(server, loops)).await;
    measured.map_err(|_| "a request got no reply")?
}

/// A request that fails ends the load, since the figures would be unfair to the server.
async fn run(server: SocketAddr, loops: &Loops) -> Result<Sample, Error> {
    let connections = (0..loops.clients.min(CONNECTIONS_MAX)).map(|_| Connection::open(server));
    let connections = try_join_all(connections).await?;
    // The first write waits until the new leader serves.
    let first = PutRequest { key: b"bench".to_vec(), ..PutRequest::default() };
    write(&connections[0], vec![first]).await?;
    // One by one, since etcd takes at most 128 puts in a transaction.
    let fill = async |transaction| {
        try_join_all(puts(transaction).into_iter().map(|put| write(&connections[0], vec![put])))
            .await
            .map(drop)
    };
    let workload = loops.workload(b"", fill).await?;
    let workload = &workload;
    let client = |connection| {
        async move |_| match workload.key_to_read() {
            Some(key) => read(connection, key).await,
            None => write(connection, puts(workload.puts())).await,
        }
    };
    let clients = connections.iter().cycle().take(loops.clients as usize).map(client);
    Ok(Sample::of(&loops.record(clients).await?)?)
}

/// The puts of a load's transaction, as etcd takes them.
fn puts(transaction: Transaction) -> Vec<PutRequest> {
    let put = |operation| {
        let Operation::Put { key, value } = operation else { return None };
        Some(PutRequest { key, value, ..PutRequest::default() })
    };
    transaction.then.into_iter().filter_map(put).collect()
}

/// Sends a single put by itself, and several in a transaction.
async fn write(connection: &Connection, puts: Vec<PutRequest>) -> Result<(), Error> {
    let Empty {} = match <[PutRequest; 1]>::try_from(puts) {
        Ok([put]) => connection.call("/etcdserverpb.KV/Put", put).await?,
        Err(puts) => {
            let success =
                puts.into_iter().map(|put| RequestOp { request: Some(Request::Put(put)) });
            let transaction = TxnRequest { success: success.collect(), ..TxnRequest::default() };
            connection.call("/etcdserverpb.KV/Txn", transaction).await?
        }
    };
    Ok(())
}

/// Reads one key; a `RangeRequest` is linearizable by default.
async fn read(connection: &Connection, key: Vec<u8>) -> Result<(), Error> {
    let range = RangeRequest { key, ..RangeRequest::default() };
    let found: RangeResponse = connection.call("/etcdserverpb.KV/Range", range).await?;
    if found.kvs.is_empty() { Err("a read found no value".into()) } else { Ok(()) }
}

async fn is_leader(address: SocketAddr) -> Result<bool, Error> {
    let connection = Connection::open(address).await?;
    let status: StatusResponse =
        connection.call("/etcdserverpb.Maintenance/Status", Empty {}).await?;
    Ok(status.header.is_some_and(|header| header.member_id == status.leader))
}

fn failed(why: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("etcd: {why}"))
}
