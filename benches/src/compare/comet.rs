//! Four validators of CometBFT with its built-in key-value application, under the same load as `conclave bench` makes.
//!
//! That application is the lightest there is: it keeps its keys in memory, checks no signature and computes no state root.
//! The clients are spread over all validators.

use conclave_client::cli::for_demo::Loops;
use conclave_client::cli::output::Failure;
use conclave_config::ExitCode;
use conclave_protocol::kv::Operation;
use data_encoding::BASE64;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

use super::POLL_INTERVAL;
use super::figures::Sample;
use super::grpc::Error;
use super::http::Connection;
use super::plan::{Case, Load, System, VALUE_BYTES};
use super::program::{Hosts, Installed, output_of};
use super::restarts::{Balancer, Nodes};

/// The ports of each validator, on a loopback address that it has to itself.
const PEER_PORT: u16 = 26656;
const CLIENT_PORT: u16 = 26657;

/// The longest wait for the first block, and for the last replies of a load.
const PATIENCE: Duration = Duration::from_secs(60);

/// All that the side with the defaults changes in `config.toml`, beside addresses.
const COMMON: &str = r#"
    proxy_app = "kvstore"
    log_level = "error"
    p2p.pex = false
"#;

/// The defaults suit a public chain with a block a second. These settings decide and gossip as soon as possible, and leave
/// out work that this load does not need.
const TUNED: &str = r#"
    consensus.timeout_commit = "0s"
    consensus.skip_timeout_commit = true
    consensus.create_empty_blocks = false
    consensus.peer_gossip_sleep_duration = "2ms"
    consensus.peer_query_maj23_sleep_duration = "100ms"
    p2p.flush_throttle_timeout = "1ms"
    p2p.max_packet_msg_payload_size = 65536
    p2p.send_rate = 512000000
    p2p.recv_rate = 512000000
    mempool.recheck = false
    mempool.size = 200000
    mempool.cache_size = 400000
    rpc.max_request_batch_size = 100
    tx_index.indexer = "null"
    storage.discard_abci_responses = true
"#;

/// In a rolling restart, it waits for a proposer as long as Conclave and etcd wait for a leader. Its default is 3 s.
const RESTARTED: &str = "consensus.timeout_propose = '1s'\n";

/// Clients that do not wait send so many transactions in one request.
const FLOOD_BATCH: u64 = 100;

/// They pause while so many are not committed, so that the mempool never fills.
pub(super) const FLOOD_AHEAD: u64 = 5_000;

/// An installed CometBFT.
pub(super) struct Program(pub(super) Installed);

/// The running validators.
pub(super) struct Cluster {
    pub(super) hosts: Hosts,
    client_addresses: Vec<SocketAddr>,
}

impl Program {
    /// The given program, which has to run, or else `cometbft` if it is installed.
    pub(super) fn find(given: Option<&Path>) -> Result<Option<Self>, Failure> {
        let version = |text: &str| {
            text.starts_with(|it: char| it.is_ascii_digit()).then(|| text.trim().to_owned())
        };
        Ok(Installed::find(given, "cometbft", "version", version)?.map(Self))
    }

    /// Starts the validators, and waits until each has committed a transaction.
    pub(super) async fn start(&self, case: &Case, mut hosts: Hosts) -> Result<Cluster, Failure> {
        let place = hosts.directory.path().to_owned();
        let addresses = Vec::from_iter((0..case.replicas).map(|id| hosts.network.host(id)));
        output_of(
            // Every command writes to its home, which would otherwise be in the user's.
            self.command("testnet", &place.join("unused"))
                .args(["--v", &case.replicas.to_string(), "--p2p-port", &PEER_PORT.to_string()])
                .args(["--starting-ip-address", &addresses[0].to_string(), "--o"])
                .arg(&place),
        )?;
        for (id, host) in addresses.iter().enumerate() {
            let home = place.join(format!("node{id}"));
            let peers = hosts.listen((*host, PEER_PORT).into())?;
            let clients = hosts.listen((*host, CLIENT_PORT).into())?;
            let tuning = if case.system == System::Comet { TUNED } else { "" };
            let timeout = if case.load == Load::Restarts { RESTARTED } else { "" };
            let own = format!("p2p.laddr = 'tcp://{peers}'\nrpc.laddr = 'tcp://{clients}'");
            configure(&home.join("config/config.toml"), &[COMMON, tuning, timeout, &own].concat())
                .map_err(failed)?;
            hosts.start(self.command("start", &home))?;
        }
        let client_addresses = Vec::from_iter(addresses.iter().map(|it| (*it, CLIENT_PORT).into()));
        let cluster = Cluster { hosts, client_addresses };
        let log =
            |_| failed(format_args!("no block; its log ends: {}", cluster.hosts.last_words()));
        timeout(PATIENCE, cluster.until_ready()).await.map_err(log)?;
        Ok(cluster)
    }

    fn command(&self, name: &str, home: &Path) -> Command {
        let mut command = Command::new(&self.0.path);
        command.args([name, "--home"]).arg(home);
        command
    }
}

/// Overrides settings of a file. One that the file lacks is an error, since this release would ignore it.
fn configure(file: &Path, settings: &str) -> Result<(), Error> {
    fn merge(into: &mut toml::Table, from: toml::Table) -> Result<(), Error> {
        for (key, new) in from {
            match (into.get_mut(&key).ok_or_else(|| format!("it has no setting {key}"))?, new) {
                (toml::Value::Table(old), toml::Value::Table(new)) => merge(old, new)?,
                (old, new) => *old = new,
            }
        }
        Ok(())
    }
    let mut config = std::fs::read_to_string(file)?.parse()?;
    merge(&mut config, settings.parse()?)?;
    Ok(std::fs::write(file, config.to_string())?)
}

impl Cluster {
    /// A request that fails ends the load, since the figures would be unfair to the server.
    pub(super) async fn load(&self, load: Load, loops: &Loops) -> Result<Sample, Failure> {
        let run = async {
            let workload =
                loops.workload(b"", async |_| Err::<(), Error>("no reads".into())).await?;
            let transactions = || workload.puts().then.into_iter().filter_map(transaction);
            let next = || transactions().next().unwrap_or_default();
            let addresses = self.client_addresses.iter().cycle().take(loops.clients as usize);
            let connections = try_join_all(addresses.copied().map(Connection::open)).await?;
            if load == Load::Flood {
                return self.flood(connections, next, loops).await;
            }
            let client = |mut connection| async move |_| commit(&mut connection, &next()).await;
            Ok(Sample::of(&loops.record(connections.into_iter().map(client)).await?)?)
        };
        let measured = timeout(loops.warm_up + loops.duration + PATIENCE, run).await;
        measured.map_err(|_| failed("a request got no reply"))?.map_err(failed)
    }

    /// Restarts each validator once under steady puts.
    pub(super) async fn restart_in_turn(&mut self) -> Result<Sample, Failure> {
        let (nodes, balancer) = (self.client_addresses.clone(), Balancer::default());
        let put_once = async |node, number| put_once(node, &format!("once/{number}")).await;
        let put = async || balancer.put(&nodes, &put_once).await;
        balancer.restart_all(self, nodes.len(), put).await
    }

    /// Sends transactions without waiting for them, and counts those that are committed.
    async fn flood(
        &self,
        connections: Vec<Connection>,
        next: impl Fn() -> String,
        loops: &Loops,
    ) -> Result<Sample, Error> {
        let mut observer = Connection::open(self.client_addresses[0]).await?;
        let committed = Cell::new(count_committed(&mut observer).await?);
        let (sent, window) = (committed.clone(), loops.window());
        let send = async |mut connection: Connection| -> Result<(), Error> {
            loop {
                while sent.get() >= committed.get() + FLOOD_AHEAD {
                    sleep(POLL_INTERVAL).await;
                }
                sent.set(sent.get() + FLOOD_BATCH);
                let batch =
                    (0..FLOOD_BATCH).map(|_| call("broadcast_tx_async", &json!({"tx": next()})));
                let replies = post(&mut connection, &batch.collect()).await?;
                replies.as_array().into_iter().flatten().try_for_each(|it| result(it).map(drop))?;
            }
        };
        // A block holds thousands, so the time counts from one block to another.
        let count = async {
            let mut first = None;
            loop {
                sleep(POLL_INTERVAL).await;
                let (count, now) = (count_committed(&mut observer).await?, Instant::now());
                if committed.replace(count) == count || now < window.start {
                    continue;
                }
                let (before, start) = *first.get_or_insert((count, now));
                if now - start >= loops.duration {
                    return Ok(Sample::of_count(count - before, now - start));
                }
            }
        };
        tokio::select! {
            Err(error) = try_join_all(connections.into_iter().map(send)) => Err(error),
            sample = count => sample,
        }
    }

    async fn until_ready(&self) {
        for address in &self.client_addresses {
            until_served(*address, "first").await;
        }
    }
}

impl Nodes for Cluster {
    async fn stop(&mut self, node: usize) -> Result<(), Failure> {
        self.hosts.stop(node).await
    }

    async fn start(&mut self, node: usize) -> Result<(), Failure> {
        self.hosts.start_again(node)?;
        let served = timeout(PATIENCE, until_served(self.client_addresses[node], "again")).await;
        served.map_err(|_| failed("a restarted validator does not serve"))
    }
}

/// Waits until this validator has executed a put. The mempool refuses a transaction that it has seen, so `occasion` names the key.
async fn until_served(validator: SocketAddr, occasion: &str) {
    let mut attempts = 0;
    while put_once(validator, &format!("{occasion}/{}/{attempts}", validator.ip())).await.is_err() {
        attempts += 1;
        sleep(POLL_INTERVAL).await;
    }
}

/// Makes one put, on a connection of its own.
async fn put_once(validator: SocketAddr, key: &str) -> Result<(), Error> {
    let transaction = BASE64.encode(format!("{key}={}", "v".repeat(VALUE_BYTES)).as_bytes());
    commit(&mut Connection::open(validator).await?, &transaction).await
}

/// A put as the application takes it, `key=value`. It allows no `=` or `:` in either, so the value becomes letters.
fn transaction(operation: Operation) -> Option<String> {
    let Operation::Put { key: mut bytes, value } = operation else { return None };
    bytes.push(b'=');
    bytes.extend(value.iter().map(|byte| b'a' + byte % 26));
    Some(BASE64.encode(&bytes))
}

/// Waits until the validator that is called has executed the transaction.
async fn commit(connection: &mut Connection, transaction: &str) -> Result<(), Error> {
    let reply = post(connection, &call("broadcast_tx_commit", &json!({"tx": transaction}))).await?;
    let result = result(&reply)?;
    let is_done = ["check_tx", "tx_result"].iter().all(|step| result[step]["code"] == 0);
    if is_done { Ok(()) } else { Err(format!("a transaction was refused: {result}").into()) }
}

/// The application reports how many transactions it has executed.
async fn count_committed(connection: &mut Connection) -> Result<u64, Error> {
    let reply = post(connection, &call("abci_info", &json!({}))).await?;
    let info: Value =
        serde_json::from_str(result(&reply)?["response"]["data"].as_str().unwrap_or(""))?;
    Ok(info["size"].as_u64().ok_or("the application reports no size")?)
}

fn call(method: &str, parameters: &Value) -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
}

async fn post(connection: &mut Connection, calls: &Value) -> Result<Value, Error> {
    Ok(serde_json::from_slice(&connection.post("/", calls.to_string()).await?)?)
}

fn result(reply: &Value) -> Result<&Value, Error> {
    reply.get("result").ok_or_else(|| reply["error"].to_string().into())
}

fn failed(why: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("CometBFT: {why}"))
}
