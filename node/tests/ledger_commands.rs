//! The offline commands on ledgers of a real cluster's shape: four homes, signed blocks, real certificates.

#![allow(clippy::unwrap_used, reason = "a test that cannot set its stage fails")]

use crate::support;
use conclave_engines::byzantine::rejoin_marker;

use clap::Parser as _;
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_config::home::node_config::NodeHome;
use conclave_crypto::SecretKey;
use conclave_engines::pbft::Pbft;
use conclave_ledger::executor::Executor;
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::storage::{Durability, Storage as _, TableReader, WriteBatch};
use conclave_node::commands::{CommandError, ledger, recover, testnet};
use conclave_node::journal::{Journal, JournalError, LOG_FILE};
use conclave_node::server::{
    self, EngineStart, LostJournal, NodeError, Recovered, Recovery, Shutdown, Unrecoverable,
};
use conclave_node::storage::{Kind, OpenError, RocksStorage, SharedResources};
use conclave_protocol::decision::Committed;
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::{Batch, Request, RequestBody, SignedRequest};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::statements::certificate::{CommitCertificate, Statement};
use conclave_protocol::table::Table;
use conclave_protocol::types::{Epoch, RequestNumber, Sequence, SessionId, Term, Timestamp, View};
use conclave_protocol::{kind, wire};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use support::{copy_directory, files, flip, live_log};

#[derive(clap::Parser)]
enum Line {
    Testnet(testnet::TestnetArgs),
    Ledger(ledger::LedgerArgs),
    Recover(recover::RecoverArgs),
}

/// Runs a command line in which `@` stands for the directory.
pub(crate) fn run(directory: &Path, line: &str) -> Result<(ExitCode, String), CommandError> {
    let line = line.replace('@', directory.to_str().unwrap());
    let words = std::iter::once("conclave-node").chain(line.split_whitespace());
    match Line::parse_from(words) {
        Line::Testnet(args) => testnet::run(args).map(|()| (ExitCode::Ok, String::new())),
        Line::Recover(args) => {
            let mut out = Vec::new();
            recover::run(args, &mut out)?;
            Ok((ExitCode::Ok, String::from_utf8(out).unwrap()))
        }
        Line::Ledger(args) => {
            let mut out = Vec::new();
            let code = ledger::run_to(args, &mut out)?;
            Ok((code, String::from_utf8(out).unwrap()))
        }
    }
}

pub(crate) fn json(directory: &Path, line: &str) -> (ExitCode, Value) {
    let (code, out) = run(directory, line).unwrap();
    (code, serde_json::from_str(&out).unwrap())
}

pub(crate) struct Cluster {
    directory: tempfile::TempDir,
    pub(crate) nodes: Vec<NodeHome>,
    pub(crate) client: ClientHome,
    /// A key that signs the requests in the client's place.
    forger: Option<SecretKey>,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::of("pbft", 4)
    }

    pub(crate) fn of(protocol: &str, replicas: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let line =
            format!("testnet --protocol {protocol} --replicas {replicas} --clients 1 --out @/net");
        run(directory.path(), &line).unwrap();
        let home = |name: String| directory.path().join("net").join(name);
        let nodes =
            (0..replicas).map(|id| NodeHome::load(home(format!("node{id}"))).unwrap()).collect();
        let client = ClientHome::load(home("client0".to_owned())).unwrap();
        Self { directory, nodes, client, forger: None }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn ledger_path(&self, node: usize) -> PathBuf {
        Kind::Ledger.directory(&self.nodes[node].config.data)
    }

    fn sign(&self, body: RequestBody) -> Arc<SignedRequest> {
        let request = Request { client: self.client.key.public(), body };
        let key = self.forger.as_ref().unwrap_or(&self.client.key);
        Arc::new(SignedRequest::sign(&request, key, &self.nodes[0].cluster))
    }

    /// The decision of slot `height`: a session first, then puts; every fifth block asks for a checkpoint.
    pub(crate) fn committed(&self, height: u64, flavour: &str) -> Committed {
        let body = if height == 1 {
            RequestBody::OpenSession { opened: 0, close: None, nonce: [7; 16] }
        } else {
            let value = [height as u8, 0xff].repeat(900);
            let operations = Transaction::put(format!("{flavour}{height}"), value).encode();
            RequestBody::Submit {
                session: SessionId(1),
                number: RequestNumber(height),
                acknowledged: RequestNumber(height - 1),
                operations,
            }
        };
        let time = Timestamp(1_000 * height);
        let batch = Batch::new(time, height.is_multiple_of(5), None, vec![self.sign(body)]);
        let sequence = Sequence(height);
        if self.nodes[0].protocol == EngineKind::Raft {
            let proof = wire::encode(&Term(1));
            return Committed { sequence, epoch: Epoch(0), batch: Arc::new(batch), proof };
        }
        let digest = batch.digest();
        let statement = Statement { epoch: Epoch(0), view: View(0), sequence, digest };
        let covered = statement.covered(&self.nodes[0].cluster, kind::COMMIT);
        let commits =
            self.nodes[..3].iter().map(|node| (node.member.id, node.key.sign(&covered))).collect();
        let certificate = wire::encode(&CommitCertificate { statement, commits });
        Committed { sequence, epoch: Epoch(0), batch: Arc::new(batch), proof: certificate }
    }

    fn create(&self, node: usize) -> Arc<RocksStorage> {
        let home = &self.nodes[node];
        let (path, resources) = (self.ledger_path(node), SharedResources::default());
        Arc::new(RocksStorage::create(Kind::Ledger, &path, &home.cluster, &resources).unwrap())
    }

    fn open(&self, node: usize) -> RocksStorage {
        let (path, resources) = (self.ledger_path(node), SharedResources::default());
        RocksStorage::open(Kind::Ledger, &path, &self.nodes[node].cluster, &resources).unwrap()
    }

    /// Executes blocks on a node's ledger, and returns it open, for a test that needs the files of a killed node.
    pub(crate) fn fill(&self, node: usize, blocks: u64, flavour: &str) -> Arc<RocksStorage> {
        let home = &self.nodes[node];
        let storage = self.create(node);
        let key = Arc::new(SecretKey::read_pem(&home.config.key).unwrap());
        let (genesis, id) = (&home.genesis, home.member.id);
        let mut executor =
            Executor::open(storage.clone(), KeyValueStore, genesis, id, key).unwrap();
        for height in 1..=blocks {
            let executed = executor.execute(self.committed(height, flavour)).unwrap().unwrap();
            if let Some(job) = executed.checkpoint {
                job.run(&*storage).unwrap().unwrap();
            }
            // So that each block is a record of its own in RocksDB's log.
            storage.sync().unwrap();
        }
        storage
    }

    /// A stopped node's ledger.
    pub(crate) fn stopped(&self, node: usize, blocks: u64, flavour: &str) {
        self.fill(node, blocks, flavour).flush().unwrap();
    }
}

pub(crate) const VERIFY: &str = "ledger verify --home @/net/node0 -w json";

#[test]
fn a_whole_ledger_is_verified_and_its_blocks_are_counted() {
    let cluster = Cluster::new();
    cluster.stopped(0, 23, "k");
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!(code, ExitCode::Ok, "{report}");
    assert_eq!(report["height"], 23);
    assert_eq!(report["blocks_checked"], 23);
    assert_eq!(report["ok"], true);
    assert_eq!(report["first_bad_height"], Value::Null);
    assert_eq!(report["reason"], Value::Null);
    // No CHECKPOINTs prove anything here, so that all is executed again.
    assert_eq!(report["certified_height"], 0);
    assert_eq!(report["executed_again_height"], 23);
    assert_eq!(report["only_stored_blocks"], 0);
    let (_, text) = run(cluster.path(), "ledger verify --home @/net/node0").unwrap();
    assert!(text.contains("height: 23\n") && text.contains("ok: true\n"), "{text}");
    let (_, text) = run(cluster.path(), "ledger verify --home @/net/node0 -w table").unwrap();
    assert!(text.contains("| height "), "{text}");
}

const AUDIT: &str = "ledger audit @/blocks --genesis @/net/genesis.toml -w json";

#[test]
fn an_export_is_audited_from_the_genesis_on_without_the_ledger() {
    let cluster = Cluster::new();
    cluster.stopped(0, 12, "k");
    let (_, export) = run(cluster.path(), "ledger export --home @/net/node0").unwrap();
    let file = cluster.path().join("blocks");
    std::fs::write(&file, &export).unwrap();
    let (code, report) = json(cluster.path(), AUDIT);
    assert_eq!((code, &report["height"]), (ExitCode::Ok, &12.into()), "{report}");
    let shown = json(cluster.path(), "ledger show --home @/net/node0 -w json").1;
    assert_eq!(report["hash"], shown["hash"]);

    let lines: Vec<&str> = export.lines().collect();
    // An export that begins later proves nothing.
    std::fs::write(&file, lines[1..].join("\n")).unwrap();
    assert_eq!(json(cluster.path(), AUDIT).1["first_bad_height"], 1);
    // A change anywhere in a line is found, in its readable fields and in its bytes.
    let line: Value = serde_json::from_str(lines[6]).unwrap();
    let mut paths = Vec::new();
    leaves(&line, String::new(), &mut paths);
    assert!(paths.len() > 35, "{paths:?}");
    for path in paths {
        let mut changed = line.clone();
        let value = changed.pointer_mut(&path).unwrap();
        *value = match value {
            Value::String(text) => text.replacen(|_| true, "0", 1).replace("00", "01").into(),
            Value::Number(number) => (number.as_u64().unwrap() + 1).into(),
            Value::Bool(truth) => (!*truth).into(),
            Value::Null | Value::Array(_) | Value::Object(_) => Value::String("0".to_owned()),
        };
        if changed == line {
            continue;
        }
        let changed = changed.to_string();
        let forged = [&lines[..6], &[changed.as_str()], &lines[7..]].concat().join("\n");
        std::fs::write(&file, forged).unwrap();
        let (code, report) = json(cluster.path(), AUDIT);
        assert_eq!((code, &report["first_bad_height"]), (ExitCode::Error, &7.into()), "{path}");
    }
}

#[test]
fn an_audit_finds_a_request_that_a_quorum_decided_and_its_client_never_signed() {
    let cluster = Cluster { forger: Some(SecretKey::generate()), ..Cluster::new() };
    cluster.stopped(0, 2, "k");
    let (_, export) = run(cluster.path(), "ledger export --home @/net/node0").unwrap();
    std::fs::write(cluster.path().join("blocks"), export).unwrap();
    let (code, report) = json(cluster.path(), AUDIT);
    assert_eq!((code, &report["first_bad_height"]), (ExitCode::Error, &1.into()), "{report}");
    assert!(report.to_string().contains("signature"), "{report}");
}

/// Finds the paths of all numbers, texts and the like in a JSON value.
fn leaves(value: &Value, path: String, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            fields.iter().for_each(|(name, value)| leaves(value, format!("{path}/{name}"), found));
        }
        Value::Array(items) if !items.is_empty() => {
            let items = items.iter().enumerate();
            items.for_each(|(index, item)| leaves(item, format!("{path}/{index}"), found));
        }
        Value::Null
        | Value::Bool(_)
        | Value::Number(_)
        | Value::String(_)
        | Value::Array(_)
        | Value::Object(_) => found.push(path),
    }
}

#[test]
fn the_ledger_of_a_killed_node_is_verified_from_its_log() {
    let cluster = Cluster::new();
    let storage = cluster.fill(0, 9, "k");
    let copy = cluster.path().join("killed");
    copy_directory(&cluster.ledger_path(0), &copy);
    drop(storage);
    std::fs::remove_dir_all(cluster.ledger_path(0)).unwrap();
    copy_directory(&copy, &cluster.ledger_path(0));
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!((code, report["height"].as_u64()), (ExitCode::Ok, Some(9)), "{report}");

    let log = live_log(&cluster.ledger_path(0));
    flip(&log, std::fs::metadata(&log).unwrap().len() as usize * 2 / 3);
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!(code, ExitCode::Error);
    let height = report["height"].as_u64().unwrap();
    assert!((1..9).contains(&height), "{report}");
    assert_eq!(report["first_bad_height"].as_u64(), Some(height + 1), "the first lost block");
}

#[test]
fn a_flipped_byte_anywhere_is_found_or_changes_nothing() {
    let cluster = Cluster::new();
    cluster.stopped(0, 23, "k");
    let clean = cluster.path().join("clean");
    copy_directory(&cluster.ledger_path(0), &clean);
    let mut blamed = 0;
    for file in files(&clean, &[".sst", ".blob", "MANIFEST", "CURRENT"]) {
        let length = std::fs::metadata(&file).unwrap().len() as usize;
        for part in 0..12 {
            std::fs::remove_dir_all(cluster.ledger_path(0)).unwrap();
            copy_directory(&clean, &cluster.ledger_path(0));
            let name = file.file_name().unwrap();
            flip(&cluster.ledger_path(0).join(name), length * part / 12);
            let (code, report) = match run(cluster.path(), VERIFY) {
                Ok((code, out)) => (code, serde_json::from_str::<Value>(&out).unwrap()),
                Err(error) => (error.exit_code(), Value::String(error.to_string())),
            };
            // Padding and properties are no part of the ledger.
            if code == ExitCode::Ok {
                assert_eq!(report["blocks_checked"], 23);
                continue;
            }
            if let Some(height) = report["first_bad_height"].as_u64() {
                assert!((1..=23).contains(&height), "{report}");
                blamed += 1;
            }
        }
    }
    assert!(blamed >= 50, "only {blamed} flips were blamed on a block");
}

#[test]
fn a_flipped_byte_in_a_body_names_its_block() {
    let cluster = Cluster::new();
    cluster.stopped(0, 23, "k");
    // A value's own key stands before it in a blob file, after 32 bytes that begin with the key's length. Other blob files
    // hold values of the store, in which heights occur too.
    let key = 17u64.to_be_bytes();
    let is_record = |it: &[u8]| it.starts_with(&8u64.to_le_bytes()) && it.ends_with(&key);
    let place_in = |blob: PathBuf| {
        let at = std::fs::read(&blob).unwrap().windows(40).position(is_record)?;
        Some((blob, at + 32))
    };
    let (blob, at) =
        files(&cluster.ledger_path(0), &[".blob"]).into_iter().find_map(place_in).unwrap();
    flip(&blob, at + 40);
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!(code, ExitCode::Error);
    assert_eq!(report["first_bad_height"], 17, "{report}");
    assert_eq!(report["blocks_checked"], 16);
    assert_eq!(report["height"], 23);
}

#[test]
fn a_block_rewritten_through_the_database_is_found_by_the_hash_chain() {
    let cluster = Cluster::new();
    cluster.stopped(0, 12, "k");
    {
        let storage = cluster.open(0);
        let key = 7u64.to_be_bytes();
        let bytes = storage.get(Table::Blocks, &key).unwrap().unwrap();
        let mut header: conclave_protocol::message::BlockHeader =
            wire::decode(&bytes, wire::FRAME_BYTES_MAX).unwrap();
        header.timestamp = Timestamp(header.timestamp.0 + 1);
        let mut batch = WriteBatch::default();
        batch.put(Table::Blocks, key, wire::encode(&header));
        storage.write(batch, Durability::Synced).unwrap();
    }
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!(code, ExitCode::Error);
    assert!(matches!(report["first_bad_height"].as_u64(), Some(7 | 8)), "{report}");
}

#[test]
fn a_value_changed_behind_the_ledgers_back_is_found_by_the_state_root() {
    let cluster = Cluster::new();
    cluster.stopped(0, 10, "k");
    {
        let storage = cluster.open(0);
        let mut batch = WriteBatch::default();
        let (key, mut value) = storage.scan(Table::Store, b"k3", None, 1).unwrap().remove(0);
        *value.last_mut().unwrap() ^= 1;
        batch.put(Table::Store, key, value);
        storage.write(batch, Durability::Synced).unwrap();
    }
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!(code, ExitCode::Error);
    assert!(report["reason"].as_str().unwrap().contains("k3"), "{report}");
}

#[test]
fn a_ledger_that_ends_below_what_its_journal_dropped_is_not_whole() {
    let cluster = Cluster::new();
    cluster.stopped(0, 10, "k");
    let node = &cluster.nodes[0];
    let path = Kind::Journal.directory(&node.config.data);
    let mut journal = Journal::open(&path, &node.cluster, &SharedResources::default(), 0).unwrap();
    journal.truncate(Sequence(10)).unwrap();
    drop(journal);
    assert_eq!(json(cluster.path(), VERIFY).0, ExitCode::Ok);
    let mut journal = Journal::open(&path, &node.cluster, &SharedResources::default(), 0).unwrap();
    journal.truncate(Sequence(11)).unwrap();
    drop(journal);
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!(code, ExitCode::Error);
    assert_eq!(report["first_bad_height"], 11, "{report}");
}

/// Starts a node on this data with an engine that refuses to start, and returns the error.
pub(crate) fn start(cluster: &Cluster, node: usize) -> NodeError {
    start_with(cluster, node, |from| Err(format!("started at {}", from.tip.height).into()))
}

fn start_with(
    cluster: &Cluster,
    node: usize,
    recover: fn(Recovery) -> Recovered<Pbft>,
) -> NodeError {
    let mut home = NodeHome::load(cluster.path().join(format!("net/node{node}"))).unwrap();
    let any = "127.0.0.1:0".parse().unwrap();
    (home.listen_address, home.client_listen_address, home.config.http_address) = (any, any, None);
    let start = EngineStart::<Pbft> {
        lost_journal: LostJournal::Rejoin(rejoin_marker),
        hands_over: false,
        recover,
    };
    let directory = home.config.data.parent().unwrap().to_owned();
    server::run(directory, home, None, &Shutdown::default(), start).unwrap_err()
}

#[test]
fn a_start_refuses_a_ledger_in_which_a_block_is_missing() {
    let cluster = Cluster::new();
    // Its last checkpoint is at 20.
    cluster.stopped(0, 24, "k");
    assert_eq!(start(&cluster, 0).to_string(), "started at 24");
    let mut batch = WriteBatch::default();
    for table in [Table::Blocks, Table::Bodies, Table::Commits] {
        batch.delete_range(table, 22u64.to_be_bytes(), 23u64.to_be_bytes());
    }
    cluster.open(0).write(batch, Durability::Synced).unwrap();
    let refused = start(&cluster, 0);
    assert!(matches!(refused, NodeError::Open(OpenError::Corrupt { .. })), "{refused}");
    let said = refused.to_string();
    assert!(said.contains("block 22 is missing") && said.contains("move that directory"), "{said}");
}

/// Gives every table file of a journal this format version, which lies before the last 8 bytes.
fn mark_format(journal: &Path, version: u32) {
    let tables = files(journal, &[".sst"]);
    assert!(!tables.is_empty(), "a journal is flushed when it is made");
    for table in tables {
        let mut bytes = std::fs::read(&table).unwrap();
        let at = bytes.len() - 12;
        bytes[at..at + 4].copy_from_slice(&version.to_le_bytes());
        std::fs::write(table, bytes).unwrap();
    }
}

#[test]
fn a_journal_of_a_newer_rocksdb_is_refused_and_stays_in_place() {
    let cluster = Cluster::new();
    cluster.stopped(0, 3, "k");
    let journal = Kind::Journal.directory(&cluster.nodes[0].config.data);
    mark_format(&journal, 8);
    let refused = start(&cluster, 0);
    let newer = |error: &NodeError| {
        matches!(error, NodeError::Journal(JournalError::Open(OpenError::NewerFormat { .. })))
    };
    assert!(newer(&refused), "{refused}");
    mark_format(&journal, 7);
    assert_eq!(start(&cluster, 0).to_string(), "started at 3");
    assert!(files(&cluster.nodes[0].config.data, &["set-aside"]).is_empty());
}

/// After a clean stop a flipped bit in the log does no harm.
fn cut_short(log: &Path) {
    std::fs::File::options().write(true).open(log).unwrap().set_len(5000).unwrap();
}

#[test]
fn a_journal_that_cannot_be_trusted_is_set_aside_whole() {
    let cluster = Cluster::new();
    cluster.stopped(0, 3, "k");
    let data = &cluster.nodes[0].config.data;
    let log = Kind::Journal.directory(data).join(LOG_FILE);
    for aside in ["journal.set-aside-1", "journal.set-aside-2"] {
        cut_short(&log);
        let damaged = std::fs::read(&log).unwrap();
        assert_eq!(start(&cluster, 0).to_string(), "started at 3");
        assert_ne!(std::fs::read(&log).unwrap(), damaged, "a new journal is in its place");
        assert_eq!(std::fs::read(data.join(aside).join(LOG_FILE)).unwrap(), damaged);
    }
}

#[test]
fn a_copy_of_another_replicas_ledger_makes_no_journal_count_as_cut() {
    let cluster = Cluster::new();
    cluster.stopped(0, 3, "k");
    let mut ledger = cluster.open(0);
    ledger.record_journal_number(Arc::new(AtomicU64::new(1000)));
    ledger.record_replica(&cluster.nodes[0].key.public()).unwrap();
    drop(ledger);
    copy_directory(&cluster.ledger_path(0), &cluster.ledger_path(1));
    let is_set_aside =
        |node: usize| !files(&cluster.nodes[node].config.data, &["set-aside"]).is_empty();
    assert_eq!(start(&cluster, 1).to_string(), "started at 3");
    let refused =
        start_with(&cluster, 1, |_| Err(Unrecoverable::Journal("it does not fit".to_owned())));
    assert!(refused.to_string().contains("move data/ledger away"), "{refused}");
    assert!(!is_set_aside(1));
    assert_eq!(start(&cluster, 0).to_string(), "started at 3");
    assert!(is_set_aside(0), "its own ledger knows that its journal had 1000 writes");
}

#[test]
fn ledger_and_journal_behind_links_are_made_again_where_the_links_lead() {
    let cluster = Cluster::new();
    let data = &cluster.nodes[0].config.data;
    let disk = cluster.path().join("disk");
    std::fs::create_dir(&disk).unwrap();
    std::fs::rename(data.join("journal"), disk.join("journal")).unwrap();
    for name in ["journal", "ledger"] {
        std::os::unix::fs::symlink(disk.join(name), data.join(name)).unwrap();
    }
    assert_eq!(start(&cluster, 0).to_string(), "started at 0");
    cut_short(&disk.join("journal").join(LOG_FILE));
    assert_eq!(start(&cluster, 0).to_string(), "started at 0");
    assert!(disk.join("journal.set-aside-1").join(LOG_FILE).exists());
    // Another disk in place of the lost one.
    std::fs::remove_dir_all(&disk).unwrap();
    std::fs::create_dir(&disk).unwrap();
    assert_eq!(start(&cluster, 0).to_string(), "started at 0");
    for name in ["journal", "ledger"] {
        assert!(data.join(name).is_symlink() && disk.join(name).join("CURRENT").exists(), "{name}");
    }
}

#[test]
fn data_directories_are_for_their_user_alone() {
    use std::os::unix::fs::PermissionsExt as _;
    let cluster = Cluster::new();
    let data = &cluster.nodes[0].config.data;
    let modes = || {
        ["", "journal", "ledger"]
            .map(|name| std::fs::metadata(data.join(name)).unwrap().permissions().mode() & 0o777)
    };
    assert_eq!(start(&cluster, 0).to_string(), "started at 0");
    assert_eq!(modes(), [0o700; 3]);
    // A lost disk: all of it is made again.
    std::fs::remove_dir_all(data).unwrap();
    assert_eq!(start(&cluster, 0).to_string(), "started at 0");
    assert_eq!(modes(), [0o700; 3]);
}

#[test]
fn an_absent_or_foreign_ledger_is_refused_with_the_reason() {
    let cluster = Cluster::new();
    let absent = run(cluster.path(), VERIFY).unwrap_err();
    assert!(absent.to_string().ends_with("a replica creates it when it first starts"), "{absent}");
    assert_eq!(absent.exit_code(), ExitCode::InvalidInput);
    drop(cluster.create(0));
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!(
        (code, report["height"].as_u64()),
        (ExitCode::Ok, Some(0)),
        "a ledger without blocks is whole"
    );

    // The home of one cluster with the ledger of another.
    let other = Cluster::new();
    other.stopped(0, 3, "k");
    std::fs::remove_dir_all(cluster.ledger_path(0)).unwrap();
    copy_directory(&other.ledger_path(0), &cluster.ledger_path(0));
    let error = run(cluster.path(), VERIFY).unwrap_err();
    assert!(matches!(error, CommandError::Open(OpenError::OtherCluster { .. })), "{error}");
    assert_eq!(error.exit_code(), ExitCode::InvalidInput);
}

#[test]
fn a_block_is_shown_with_its_requests_and_outcomes() {
    let cluster = Cluster::new();
    cluster.stopped(0, 4, "k");
    let (code, block) = json(cluster.path(), "ledger show --home @/net/node0 3 -w json");
    assert_eq!(code, ExitCode::Ok);
    assert_eq!(block["height"], 3);
    assert_eq!(block["timestamp_ms"], 3000);
    let request = &block["requests"][0];
    assert_eq!(request["session"], 1);
    assert_eq!(request["transaction"]["then"][0]["key"], "k3");
    assert!(request["transaction"]["then"][0]["value_base64"].is_string());
    assert_eq!(request["outcome"]["succeeded"], true, "{request}");
    let (_, last) = json(cluster.path(), "ledger show --home @/net/node0 -w json");
    assert_eq!(last["parent"], block["hash"]);
    let (_, text) = run(cluster.path(), "ledger show --home @/net/node0 1").unwrap();
    assert!(text.contains("height: 1\n") && text.contains("open_session"), "{text}");
    let error = run(cluster.path(), "ledger show --home @/net/node0 5").unwrap_err();
    assert_eq!(error.exit_code(), ExitCode::InvalidInput);
    assert!(error.to_string().contains("it ends at 4"), "{error}");
}

#[test]
fn an_export_is_one_block_a_line_in_a_chain() {
    let cluster = Cluster::new();
    cluster.stopped(0, 8, "k");
    let (_, out) = run(cluster.path(), "ledger export --home @/net/node0").unwrap();
    let blocks: Vec<Value> = out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(blocks.len(), 8);
    for pair in blocks.windows(2) {
        assert_eq!(pair[0]["hash"], pair[1]["parent"]);
    }
    let (_, out) = run(cluster.path(), "ledger export --home @/net/node0 --from 3 --to 5").unwrap();
    assert_eq!(out.lines().count(), 3);
}

#[test]
fn an_export_that_meets_a_gap_says_where_the_blocks_resume() {
    let cluster = Cluster::new();
    cluster.stopped(0, 8, "k");
    let mut batch = WriteBatch::default();
    batch.delete_range(Table::Blocks, 4_u64.to_be_bytes(), 7_u64.to_be_bytes());
    cluster.open(0).write(batch, Durability::Synced).unwrap();
    let error = run(cluster.path(), "ledger export --home @/net/node0").unwrap_err().to_string();
    assert!(error.contains("block 4 is missing") && error.contains("`--from 7`"), "{error}");
    let (_, out) = run(cluster.path(), "ledger export --home @/net/node0 --from 7").unwrap();
    assert_eq!(out.lines().count(), 2);
}

#[test]
fn a_diff_of_two_heights_compares_the_states_or_says_that_it_cannot() {
    const DIFF: &str = "ledger diff --home @/net/node0 --other @/net/node1 -w json";
    let cluster = Cluster::new();
    cluster.stopped(0, 6, "k");
    cluster.stopped(1, 9, "k");
    assert_eq!(json(cluster.path(), DIFF).1["same"], true);

    let mut batch = WriteBatch::default();
    batch.put(Table::Store, b"k4x".as_slice(), b"x".as_slice());
    cluster.open(0).write(batch, Durability::Synced).unwrap();
    let (code, report) = json(cluster.path(), DIFF);
    assert_eq!((code, report["damaged_key"].as_str()), (ExitCode::Error, Some("k4x")), "{report}");
    assert!(report["other_damaged_key"].is_null(), "{report}");

    let mut batch = WriteBatch::default();
    batch.delete(Table::Bodies, 7_u64.to_be_bytes());
    cluster.open(1).write(batch, Durability::Synced).unwrap();
    let (code, report) = json(cluster.path(), DIFF);
    assert!(report["same"].is_null() && report.to_string().contains("not compared"), "{report}");
    assert_eq!(code, ExitCode::Refused);
    assert_eq!(json(cluster.path(), &format!("{DIFF} --accept-incomplete")).0, ExitCode::Ok);
}

#[test]
fn a_diff_names_the_first_block_or_key() {
    const DIFF: &str = "ledger diff --home @/net/node0 --other @/net/node1 -w json";
    let cluster = Cluster::new();
    cluster.stopped(0, 9, "k");
    cluster.stopped(1, 9, "k");
    let (code, report) = json(cluster.path(), DIFF);
    assert_eq!((code, &report["same"]), (ExitCode::Ok, &Value::Bool(true)), "{report}");

    // A replica that was away lacks blocks until it has fetched them.
    let mut batch = WriteBatch::default();
    for height in 4_u64..7 {
        batch.delete(Table::Blocks, height.to_be_bytes());
        batch.delete(Table::Bodies, height.to_be_bytes());
    }
    cluster.open(1).write(batch, Durability::Synced).unwrap();
    let (code, report) = json(cluster.path(), DIFF);
    assert_eq!((code, &report["same"]), (ExitCode::Ok, &Value::Bool(true)), "{report}");

    let mut batch = WriteBatch::default();
    batch.put(Table::Store, b"k4x".as_slice(), b"x".as_slice());
    cluster.open(1).write(batch, Durability::Synced).unwrap();
    let (code, report) = json(cluster.path(), DIFF);
    assert_eq!(code, ExitCode::Error);
    assert_eq!((&report["table"], &report["key"]), (&"store".into(), &"k4x".into()), "{report}");

    // Behind, and the same so far.
    std::fs::remove_dir_all(cluster.ledger_path(1)).unwrap();
    cluster.stopped(1, 6, "k");
    let (code, report) = json(cluster.path(), DIFF);
    assert_eq!((code, report["other_height"].as_u64()), (ExitCode::Ok, Some(6)), "{report}");

    std::fs::remove_dir_all(cluster.ledger_path(1)).unwrap();
    cluster.stopped(1, 9, "other");
    let (code, report) = json(cluster.path(), DIFF);
    assert_eq!((code, report["first_different_height"].as_u64()), (ExitCode::Error, Some(2)));
}

#[test]
fn a_state_that_is_about_to_be_replaced_is_neither_exported_nor_called_damaged() {
    const EXPORT: &str = "ledger export --state --home @/net/node0";
    let cluster = Cluster::new();
    cluster.stopped(0, 9, "k");
    assert_eq!(run(cluster.path(), EXPORT).unwrap().0, ExitCode::Ok);
    let mut batch = WriteBatch::default();
    batch.put(Table::Meta, b"diverged".as_slice(), b"a certificate".as_slice());
    cluster.open(0).write(batch, Durability::Synced).unwrap();
    let refused = run(cluster.path(), EXPORT).unwrap_err();
    assert!(refused.to_string().contains("let it finish"), "{refused}");
    let (code, report) = json(cluster.path(), VERIFY);
    assert_eq!((code, &report["height"]), (ExitCode::Error, &Value::from(9)));
    assert_eq!(report["reason"], refused.to_string());
}
