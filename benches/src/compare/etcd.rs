//! A cluster of etcd with fsync and without TLS, under the same load as `conclave bench` makes.
//!
//! The clients call the leader, which spares etcd a hop, and are counted by the recorder of `conclave bench`.

use conclave_client::cli::bench::recorder::{Ended, Recorder, Window};
use conclave_client::cli::for_demo::Network;
use conclave_client::cli::output::Failure;
use conclave_config::ExitCode;
use futures_util::future::try_join_all;
use rand::{Rng as _, RngExt as _};
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::figures::Sample;
use super::grpc::{Connection, Error, push_field};
use super::plan::{Case, VALUE_BYTES};
use super::process::{POLL_INTERVAL, Process};

/// The most connections that the clients share.
const CONNECTIONS_MAX: u32 = 16;

/// The keys that a load of reads writes first, as many as `conclave bench` does.
const READ_KEYS: u64 = 256;

/// The size at which etcd refuses writes; its default of 2 GiB would end the plot of growth early.
const QUOTA_BYTES: u64 = 64 << 30;

/// The first node's ports, on a loopback address that the cluster has to itself.
const CLIENT_PORT: u16 = 23790;
const PEER_PORT: u16 = 23800;

/// The longest wait for a leader, and for the last replies of a load.
const PATIENCE: Duration = Duration::from_secs(60);

/// An installed etcd.
pub(super) struct Program {
    path: PathBuf,
    pub(super) version: String,
}

/// The running nodes. Dropping them kills their processes.
pub(super) struct Cluster {
    nodes: Vec<Process>,
    client_addresses: Vec<SocketAddr>,
    _network: Network,
}

impl Program {
    /// The given program, which has to run, or else `etcd` if it is installed.
    pub(super) fn find(given: Option<&Path>) -> Result<Option<Self>, Failure> {
        let path = given.unwrap_or(Path::new("etcd")).to_owned();
        let output = match Command::new(&path).arg("--version").output() {
            Ok(output) => output,
            Err(_) if given.is_none() => return Ok(None),
            Err(error) => return Err(Failure::file("run", &path, &error)),
        };
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version = version.ok_or_else(|| {
            Failure::invalid(format!("`{} --version` names no version of etcd", path.display()))
        })?;
        Ok(Some(Self { version: version.to_owned(), path }))
    }

    /// Starts the nodes, and waits until one leads.
    pub(super) async fn start(&self, case: &Case, directory: &Path) -> Result<Cluster, Failure> {
        let network = Network::take();
        let host = network.host(0);
        let ids = || (0u16..).take(case.replicas);
        let peer = |id: u16| format!("http://{host}:{}", PEER_PORT + id);
        let members: Vec<String> = ids().map(|id| format!("node{id}={}", peer(id))).collect();
        let mut cluster =
            Cluster { nodes: Vec::new(), client_addresses: Vec::new(), _network: network };
        let log = |id: u16| directory.join(format!("node{id}.log"));
        for id in ids() {
            let address = SocketAddr::from((host, CLIENT_PORT + id));
            let (client, peer, name) = (format!("http://{address}"), peer(id), format!("node{id}"));
            let mut node = Command::new(&self.path);
            node.args(["--name", &name, "--data-dir"])
                .arg(directory.join(&name))
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &members.join(",")])
                .args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()])
                .args(["--logger", "zap", "--log-level", "error"]);
            cluster.nodes.push(Process::start(&mut node, "/dev/null".as_ref(), &log(id))?);
            cluster.client_addresses.push(address);
        }
        cluster.leader().await.map_err(|error| {
            let log = std::fs::read_to_string(log(0)).unwrap_or_default();
            failed(format_args!("{error}; its log ends: {}", log.lines().last().unwrap_or("")))
        })?;
        Ok(cluster)
    }
}

impl Cluster {
    pub(super) async fn load(
        &self,
        case: &Case,
        warm_up: Duration,
        duration: Duration,
    ) -> Result<Sample, Failure> {
        let leader = self.leader().await.map_err(failed)?;
        load(leader, case, warm_up, duration).await.map_err(failed)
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

/// Puts the load of a case on any server of etcd's API.
pub(super) async fn load(
    server: SocketAddr,
    case: &Case,
    warm_up: Duration,
    duration: Duration,
) -> Result<Sample, Error> {
    let loops = closed_loops(server, case, warm_up, duration);
    let measured = timeout(warm_up + duration + PATIENCE, loops).await;
    Ok(Sample::of(&measured.map_err(|_| "a request got no reply")??)?)
}

/// Runs the clients. A request that fails ends the load, since the figures would be unfair to the server.
async fn closed_loops(
    server: SocketAddr,
    case: &Case,
    warm_up: Duration,
    duration: Duration,
) -> Result<Recorder, Error> {
    let connections = (0..case.clients.min(CONNECTIONS_MAX)).map(|_| Connection::open(server));
    let connections = try_join_all(connections).await?;
    let workload = Workload { run: rand::rng().next_u64(), next: Cell::new(0) };
    // The first write also waits until the new leader serves.
    for _ in 0..if case.reads { READ_KEYS } else { 1 } {
        workload.write(&connections[0], 1).await?;
    }
    let window = Window::new(Instant::now(), warm_up, duration);
    let recorder = RefCell::new(Recorder::new(window));
    let client = async |connection: &Connection| {
        while Instant::now() < window.end {
            let start = Instant::now();
            if case.reads {
                workload.read(connection).await?;
            } else {
                workload.write(connection, case.puts).await?;
            }
            let operations = case.puts.into();
            recorder.borrow_mut().record(start, Instant::now(), operations, Ended::Committed);
        }
        Ok::<_, Error>(())
    };
    try_join_all(connections.iter().cycle().take(case.clients as usize).map(client)).await?;
    Ok(recorder.into_inner())
}

/// Asks a node's metrics whether it leads.
async fn is_leader(address: SocketAddr) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream
        .write_all(format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())
        .await?;
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).await?;
    Ok(metrics.lines().any(|line| line == "etcd_server_is_leader 1"))
}

/// Random values under new, ascending keys. The numbers of fields are those of etcd's `rpc.proto`.
struct Workload {
    run: u64,
    next: Cell<u64>,
}

impl Workload {
    async fn write(&self, connection: &Connection, puts: u32) -> Result<(), Error> {
        if puts == 1 {
            return connection.call("etcdserverpb.KV/Put", &self.put()).await.map(drop);
        }
        let mut transaction = Vec::new();
        for _ in 0..puts {
            // `RequestOp.request_put`, in `TxnRequest.success`.
            let mut operation = Vec::new();
            push_field(&mut operation, 2, &self.put());
            push_field(&mut transaction, 2, &operation);
        }
        connection.call("etcdserverpb.KV/Txn", &transaction).await.map(drop)
    }

    /// Reads one key; a `RangeRequest` is linearizable by default.
    async fn read(&self, connection: &Connection) -> Result<(), Error> {
        let range = self.with_key(rand::rng().random_range(0..READ_KEYS));
        let bytes = connection.call("etcdserverpb.KV/Range", &range).await?;
        if bytes < VALUE_BYTES { Err("a read found no value".into()) } else { Ok(()) }
    }

    /// A `PutRequest` for the next key.
    fn put(&self) -> Vec<u8> {
        let mut value = [0; VALUE_BYTES];
        rand::rng().fill_bytes(&mut value);
        let mut put = self.with_key(self.next.replace(self.next.get() + 1));
        push_field(&mut put, 2, &value);
        put
    }

    /// A message whose first field is the key with this number.
    fn with_key(&self, number: u64) -> Vec<u8> {
        let mut message = Vec::new();
        push_field(&mut message, 1, format!("bench/{:016x}/{number:010}", self.run).as_bytes());
        message
    }
}

fn failed(why: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("etcd: {why}"))
}
