//! A testnet of real processes.

use crate::command::{self, CommandOutcome};
use crate::hosts::{self, Network};
use crate::node::Node;
use crate::{binaries, wait};
use conclave_client::cli::for_demo::Shape;
use conclave_config::home::members_file::MembersFile;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::protocols::{EngineKind, Protocol};
use conclave_protocol::quorum::{Faults, Quorums};
use conclave_protocol::version::ClusterVersion;
use lzma_rust2::XzReader;
use parking_lot::{Condvar, Mutex};
use rustix::fs::statvfs;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::BufReader;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tempfile::TempDir;

/// The port of the first replica; every replica has a host of its own, so all could have the same.
pub(crate) const BASE_PORT: u16 = 27100;
/// Lines of each log that a failed test shows.
const LOG_TAIL_LINES: usize = 60;
/// Clusters of one test process that run at the same time. `cargo test` would otherwise start one for each core.
const CLUSTERS_MAX: usize = 2;

/// Free memory that a cluster with its files in memory needs, in bytes. The files take a tenth of it.
const MEMORY_BYTES_MIN: u64 = 2 << 30;

/// The settings of a test cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The protocol by which the replicas agree.
    pub protocol: Protocol,
    /// Replicas, each of an organization of its own.
    pub replicas: usize,
    /// Clients for which a home directory is made.
    pub clients: usize,
    /// Entries of the genesis's `[limits]` that replace the defaults.
    pub limits: Vec<(&'static str, u64)>,
    /// Clients with another role and prefix than `testnet` gives them: client, role, prefix.
    pub roles: Vec<(usize, &'static str, &'static str)>,
    /// Whether its files lie in memory, where there is room. On a disk that other programs keep busy a sync can take as
    /// long as the view-change timeout, and the replicas rightly change views: a test that counts view changes sets
    /// this.
    pub in_memory: bool,
    /// The version to which the cluster switches by itself. The switch ends epoch 0, and the replicas then name their
    /// owners in further blocks.
    pub version: ClusterVersion,
}

impl Default for Setup {
    /// Four replicas and two clients, with timers short enough for tests and long enough that a busy
    /// machine does not depose a primary that does its work.
    fn default() -> Self {
        Self {
            protocol: Protocol::Pbft,
            replicas: 4,
            clients: 2,
            limits: vec![("view_change_timeout_ms", VIEW_CHANGE_TIMEOUT.as_millis() as u64)],
            roles: Vec::new(),
            in_memory: false,
            version: ClusterVersion::NEWEST,
        }
    }
}

/// The view-change timeout of tests.
pub const VIEW_CHANGE_TIMEOUT: Duration = Duration::from_millis(800);

impl Setup {
    /// Three replicas that may crash and do not lie.
    #[must_use]
    pub fn raft() -> Self {
        Self { protocol: Protocol::Raft, replicas: 3, ..Self::default() }
    }

    /// The fewest replicas with which this protocol tolerates one fault.
    #[must_use]
    pub fn of(protocol: Protocol) -> Self {
        match protocol.engine() {
            EngineKind::Raft => Self { protocol, ..Self::raft() },
            EngineKind::Pbft | EngineKind::Tendermint => Self { protocol, ..Self::default() },
        }
    }

    /// Four replicas that propose in turn.
    #[must_use]
    pub fn tendermint() -> Self {
        Self { protocol: Protocol::Tendermint, ..Self::default() }
    }

    /// The same cluster without consents, which stays at version 1.
    #[must_use]
    pub fn unswitched(self) -> Self {
        Self { version: ClusterVersion::FIRST, ..self }
    }

    /// Sets one entry of the genesis's `[limits]`.
    #[must_use]
    pub fn limit(mut self, key: &'static str, value: u64) -> Self {
        self.limits.retain(|(known, _)| *known != key);
        self.limits.push((key, value));
        self
    }
}

/// A testnet in a directory of its own.
#[derive(Debug)]
pub struct Cluster {
    /// The replicas, by id.
    pub nodes: Vec<Node>,
    /// How many of them make a quorum, and how many may be faulty.
    pub quorums: Quorums,
    /// The ids of the voters.
    pub voters: Vec<usize>,
    pub(crate) faults: Faults,
    /// Whether the cluster switches by itself, and has not been seen to have done so.
    will_switch: AtomicBool,
    directory: Option<TempDir>,
    network: Network,
    _turn: ClusterPermit,
}

impl Cluster {
    /// A running cluster of four with short timers, all of it ready.
    #[must_use]
    pub fn start() -> Self {
        Self::start_with(&Setup::default())
    }

    /// A running cluster, all of it ready.
    #[must_use]
    pub fn start_with(setup: &Setup) -> Self {
        let mut cluster = Self::generate(setup);
        cluster.start_all();
        cluster.wait_ready();
        cluster
    }

    /// A cluster that does not run yet.
    ///
    /// # Panics
    /// If `conclave-node testnet` fails.
    #[must_use]
    pub fn generate(setup: &Setup) -> Self {
        let turn = ClusterPermit::take();
        let directory = directory(setup.in_memory);
        let network = Network::take();
        let hosts: Vec<_> = (0..setup.replicas).map(|i| network.host(i)).collect();
        let base = directory.path().join("net");
        let Setup { protocol, replicas, clients, .. } = *setup;
        let shape = Shape { name: "testnet", protocol, replicas, clients, ..Shape::default() };
        let (port, version) = (BASE_PORT.to_string(), setup.version.to_string());
        let more = ["--base-port", &port, "--cluster-version", &version];
        let homes = shape.make_homes(&binaries::conclave_node(), &hosts, &base, &more);
        let homes = homes.expect("a valid setup");
        agree_on(&base, &homes, setup);
        let cluster = Self::in_directory(directory, network, turn);
        cluster.will_switch.store(setup.version > ClusterVersion::FIRST, Ordering::Relaxed);
        cluster
    }

    /// Unpacks a cluster as users of a release have it on their disks; it does not run yet. `archive` was made by
    /// `tests/released/make`.
    ///
    /// # Panics
    /// If it cannot be unpacked.
    #[must_use]
    pub fn released(archive: &Path) -> Self {
        let network = hosts::take_released();
        let turn = ClusterPermit::take();
        Self::in_directory(unpack(archive), network, turn)
    }

    /// As [`Self::released`], for four replicas whose genesis names addresses that no test may use. Their homes and
    /// those of their clients and owners are told other addresses.
    ///
    /// # Panics
    /// If it cannot be unpacked or changed.
    #[must_use]
    pub fn released_elsewhere(archive: &Path) -> Self {
        let turn = ClusterPermit::take();
        let (directory, network) = (unpack(archive), Network::take());
        let address =
            |id: usize, offset: u16| format!("\"{}:{}\"", network.host(id), BASE_PORT + offset);
        let table = |offset| {
            let lines = (0..4).map(|id| format!("{id} = {}\n", address(id, offset)));
            format!("\n[addresses]\n{}", lines.collect::<String>())
        };
        let edit = |path: String, before: &str, after: &str| {
            let path = directory.path().join("net").join(path);
            let text = fs::read_to_string(&path).expect("a home");
            let text = text.replace("\nhttp_address", "\n# http_address");
            fs::write(path, [before, &text, after].concat()).expect("a home");
        };
        for id in 0..4 {
            let keys = ["listen_address", "client_listen_address", "http_address"];
            let lines =
                keys.iter().zip(0..).map(|(key, at)| format!("{key} = {}\n", address(id, at)));
            edit(format!("node{id}/node.toml"), &lines.collect::<String>(), &table(0));
            edit(format!("node{id}/owner/client.toml"), "", &table(1));
            edit(format!("client{id}/client.toml"), "", &table(1));
        }
        Self::in_directory(directory, network, turn)
    }

    /// The cluster whose homes lie in `net` of this directory. The members file of replica 0 says which of them vote.
    fn in_directory(directory: TempDir, network: Network, turn: ClusterPermit) -> Self {
        let base = directory.path().join("net");
        let genesis = conclave_config::genesis::load(base.join("genesis.toml")).expect("a genesis");
        let members = MembersFile::of_home(base.join("node0"), &genesis).expect("a valid file");
        let voters: Vec<_> = members.voters(&genesis).iter().map(|it| it.id.0.into()).collect();
        let homes = (0..).map(|id| (id, base.join(format!("node{id}"))));
        let nodes = homes.take_while(|(_, home)| home.exists()).map(|(id, home)| {
            let mut node = Node::new(home.clone(), http_address(&home));
            node.is_removed = !voters.contains(&id);
            node
        });
        Self {
            nodes: nodes.collect(),
            quorums: genesis.faults().of(voters.len()),
            voters,
            faults: genesis.faults(),
            will_switch: AtomicBool::new(false),
            directory: Some(directory),
            network,
            _turn: turn,
        }
    }

    /// The directory that `testnet` wrote.
    ///
    /// # Panics
    /// Never: it is there as long as the cluster is.
    #[must_use]
    pub fn base(&self) -> PathBuf {
        self.scratch("net")
    }

    /// A path beside [`Self::base`], for files of the test.
    ///
    /// # Panics
    /// Never: it is there as long as the cluster is.
    #[must_use]
    pub fn scratch(&self, name: &str) -> PathBuf {
        self.directory.as_ref().expect("kept until the end").path().join(name)
    }

    /// The addresses of this cluster.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// The genesis file.
    #[must_use]
    pub fn genesis(&self) -> PathBuf {
        self.base().join("genesis.toml")
    }

    /// A client's home.
    #[must_use]
    pub fn client_home(&self, client: usize) -> PathBuf {
        self.base().join(format!("client{client}"))
    }

    /// Accepts for all clients and owners that the ledger went back.
    ///
    /// # Panics
    /// If the disk refuses.
    pub fn accept_loss(&self) {
        let base = self.base().to_string_lossy().into_owned();
        command::run(Path::new("find"), [&base, "-name", "session.json.height", "-delete"])
            .succeeds();
    }

    /// Runs `conclave` as a client.
    #[track_caller]
    pub fn conclave(&self, client: usize, arguments: &[&str]) -> CommandOutcome {
        self.conclave_with_input(client, arguments, "")
    }

    /// Runs `conclave` as a client with text on its standard input.
    #[track_caller]
    pub fn conclave_with_input(
        &self,
        client: usize,
        arguments: &[&str],
        input: &str,
    ) -> CommandOutcome {
        let home = self.client_home(client);
        let home = home.to_string_lossy();
        let mut words = vec!["--home", &home];
        words.extend(arguments);
        command::run_with_input(&binaries::conclave(), words, input, wait::DEADLINE)
    }

    /// Starts every replica that does not run and was not removed.
    pub fn start_all(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| !node.is_running() && !node.is_removed) {
            node.start();
        }
    }

    /// Stops all running replicas with SIGTERM. Each must end without an error.
    pub fn stop_all(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.is_running()) {
            node.stop();
        }
    }

    /// Waits until every replica that runs is ready: it votes and has caught up. When all replicas of a new cluster run
    /// for the first time, this also waits until the cluster has switched and they have named their owners.
    pub fn wait_ready(&self) {
        let all_run = self.nodes.iter().all(Node::is_running);
        if all_run && self.will_switch.swap(false, Ordering::Relaxed) {
            self.wait_owned();
        }
        for node in self.nodes.iter().filter(|node| node.is_running()) {
            wait::until(&format!("{} to be ready", node.home.display()), || node.ready());
        }
    }

    /// The primary that a quorum of the replicas reports. Where they propose in turn, this is the proposer that one of
    /// them reports, since under load each is at another height.
    #[must_use]
    pub fn primary(&self) -> usize {
        wait::until("a primary that a quorum agrees on", || {
            let mut votes = vec![0; self.nodes.len()];
            let mut seen = String::new();
            for node in self.nodes.iter().filter(|node| node.is_running()) {
                if let Ok(proposer) = node.status_number("proposer") {
                    return Ok(proposer as usize);
                }
                match node.status_number("primary") {
                    Ok(primary) => {
                        if let Some(count) = votes.get_mut(primary as usize) {
                            *count += 1;
                        }
                    }
                    Err(error) => _ = write!(seen, "{error}; "),
                }
            }
            votes
                .iter()
                .position(|count| *count >= self.quorums.quorum())
                .ok_or_else(|| format!("votes {votes:?}; {seen}"))
        })
    }

    /// Waits until the cluster is idle: all running replicas have one height, at least `height`, and a stable
    /// checkpoint there. Returns that height.
    pub fn wait_settled(&self, height: u64) -> u64 {
        wait::until(&format!("all replicas at one stable height, at least {height}"), || {
            let mut seen = Vec::new();
            for node in self.nodes.iter().filter(|node| node.is_running()) {
                seen.push((node.status_number("height")?, node.status_number("checkpoint")?));
            }
            match seen.first() {
                Some(&(first, _))
                    if first >= height && seen.iter().all(|s| *s == (first, first)) =>
                {
                    Ok(first)
                }
                _ => Err(format!("heights and checkpoints {seen:?}")),
            }
        })
    }

    /// The highest height that a running replica reports.
    #[must_use]
    pub fn height(&self) -> u64 {
        let running = self.nodes.iter().filter(|node| node.is_running());
        running.filter_map(|node| node.status_number("height").ok()).max().unwrap_or(0)
    }
}

/// Makes a temporary directory, in memory if `in_memory` is set and there is room.
fn directory(in_memory: bool) -> TempDir {
    let memory = Path::new("/dev/shm");
    let free = statvfs(memory).map_or(0, |it| it.f_bavail.saturating_mul(it.f_frsize));
    let place = if in_memory && free >= MEMORY_BYTES_MIN {
        memory.to_path_buf()
    } else {
        std::env::temp_dir()
    };
    TempDir::with_prefix_in("conclave-test-", place).expect("a temporary directory")
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if std::thread::panicking() {
                let status = node.status();
                eprintln!("==== {} says {status:?}", node.home.display());
            }
        }
        if !std::thread::panicking() {
            return;
        }
        for node in &self.nodes {
            node.print_log_tail(LOG_TAIL_LINES);
        }
        if std::env::var_os("CONCLAVE_TEST_KEEP").is_some() {
            self.nodes.clear();
            if let Some(directory) = self.directory.take() {
                eprintln!("==== kept {}", directory.keep().display());
            }
        }
    }
}

/// Writes the setup's limits and roles into a generated testnet. They change the genesis and with it the cluster id,
/// which the homes pin and which the journals were created for: so the clients' homes get the new id, and the replicas'
/// homes are made again.
fn agree_on(base: &Path, homes: &[PathBuf], setup: &Setup) {
    let path = base.join("genesis.toml");
    let text = fs::read_to_string(&path).expect("testnet wrote it");
    let before = conclave_config::genesis::load(&path).expect("testnet wrote it").cluster();
    let mut changed = String::new();
    for line in text.lines() {
        let key = line.split('=').next().unwrap_or_default().trim();
        match setup.limits.iter().find(|(known, _)| *known == key) {
            Some((key, value)) => _ = writeln!(changed, "{key} = {value}"),
            None => _ = writeln!(changed, "{line}"),
        }
    }
    for (client, role, prefix) in &setup.roles {
        let key = SecretKey::read_pem(base.join(format!("client{client}/key"))).expect("its key");
        changed = with_role(&changed, &key.public().to_string(), role, prefix);
    }
    for (key, value) in &setup.limits {
        assert!(changed.contains(&format!("\n{key} = {value}\n")), "no limit {key} in\n{changed}");
    }
    fs::write(&path, changed).expect("our own directory");
    let after = conclave_config::genesis::load(&path).expect("still a genesis").cluster();
    if before == after {
        return;
    }
    let clients = (0..setup.clients).map(|client| base.join(format!("client{client}")));
    let owners = homes.iter().map(|home| home.join("owner")).filter(|home| home.exists());
    let founders = owners.clone().map(|home| home.join("seals.json"));
    for file in clients.chain(owners).map(|home| home.join("client.toml")).chain(founders) {
        let text = fs::read_to_string(&file).expect("testnet wrote it");
        fs::write(&file, text.replace(&before.to_string(), &after.to_string()))
            .expect("our own file");
    }
    for home in homes {
        init_again(&path, home, setup.version);
    }
}

/// The genesis with another role and prefix for the client of this key.
fn with_role(genesis: &str, key: &str, role: &str, prefix: &str) -> String {
    let (before, entry) = genesis.split_once(&format!("key = \"{key}\"")).expect("it is listed");
    let mut out = format!("{before}key = \"{key}\"\n");
    let mut inside = true;
    for line in entry.lines().skip(1) {
        inside &= !line.starts_with("[[");
        match line.split(' ').next() {
            Some("role") if inside => _ = writeln!(out, "role = \"{role}\""),
            Some("prefix") if inside => _ = writeln!(out, "prefix = \"{prefix}\""),
            _ => _ = writeln!(out, "{line}"),
        }
    }
    out
}

/// Makes a replica's home again, for a genesis that changed.
fn init_again(genesis: &Path, home: &Path, version: ClusterVersion) {
    let http = http_address(home).to_string();
    fs::remove_dir_all(home.join("data")).expect("testnet made it");
    fs::remove_file(home.join("node.toml")).expect("testnet made it");
    let key = home.join("key");
    let (genesis, key, home) =
        (genesis.to_string_lossy(), key.to_string_lossy(), home.to_string_lossy());
    let arguments =
        ["init", "--genesis", &genesis, "--key", &key, "--home", &home, "--http-address", &http];
    let version = version.to_string();
    let arguments = arguments.into_iter().chain([
        "--new-cluster",
        "--make-owner",
        "--cluster-version",
        &version,
    ]);
    command::run(&binaries::conclave_node(), arguments).succeeds();
}

pub(crate) fn http_address(home: &Path) -> SocketAddr {
    let config =
        conclave_config::home::node_config::NodeConfig::load(home).expect("testnet wrote it");
    config.http_address.expect("a testnet's nodes serve HTTP")
}

/// The right to run a cluster, of which [`CLUSTERS_MAX`] exist at one time.
#[derive(Debug)]
struct ClusterPermit;

static RUNNING: Mutex<usize> = Mutex::new(0);
static ENDED: Condvar = Condvar::new();

impl ClusterPermit {
    fn take() -> Self {
        let mut running = RUNNING.lock();
        while *running >= CLUSTERS_MAX {
            ENDED.wait(&mut running);
        }
        *running += 1;
        Self
    }
}

impl Drop for ClusterPermit {
    fn drop(&mut self) {
        *RUNNING.lock() -= 1;
        ENDED.notify_one();
    }
}

fn unpack(archive: &Path) -> TempDir {
    let directory = TempDir::with_prefix("conclave-test-").expect("a temporary directory");
    let packed = File::open(archive).unwrap_or_else(|e| panic!("{}: {e}", archive.display()));
    tar::Archive::new(XzReader::new(BufReader::new(packed), false))
        .unpack(directory.path())
        .unwrap_or_else(|e| panic!("{}: {e}", archive.display()));
    directory
}
