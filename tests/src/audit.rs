//! Checks after a test that the ledger of every replica has each acknowledged write exactly once.
//!
//! The replicas are stopped and each ledger is read from its own disk, so that a replica which
//! answered from memory, or let others answer for it, is found out.

use crate::cluster::Cluster;
use crate::node::Node;
use crate::wait;
use crate::workload::Acknowledged;
use conclave_ledger::storage::TableReader;
use conclave_node::storage::{Kind, RocksStorage, SharedResources};
use conclave_protocol::kv;
use conclave_protocol::table::Table;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// Time that `ledger verify` may take for each block. It executes the block's writes again, up to a hundred of them, on
/// a machine that may be busy.
const PER_BLOCK: Duration = Duration::from_millis(20);

/// The value and the version of a key in one replica's ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditedValue {
    /// Its value.
    pub value: Vec<u8>,
    /// How often it was written.
    pub version: u64,
}

/// The blocks and the state on one replica's disk.
#[derive(Debug)]
pub struct Ledger {
    /// Header and results of each block, by height.
    pub blocks: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The key-value store.
    pub state: BTreeMap<Vec<u8>, AuditedValue>,
}

/// Waits until the cluster is idle, stops the replicas, and checks each ledger: it verifies, its blocks and its state
/// are those of the others, and it has every acknowledged write.
///
/// # Panics
/// If a write is missing or the ledgers differ; the message says where.
#[track_caller]
pub fn every_replica_has(cluster: &mut Cluster, acknowledged: &Acknowledged) {
    cluster.start_all();
    every_running_replica_has(cluster, acknowledged);
}

/// Checks the running replicas as [`every_replica_has`] checks all; a traitor that was killed is left out.
///
/// # Panics
/// If a write is missing or the ledgers differ; the message says where.
#[track_caller]
pub fn every_running_replica_has(cluster: &mut Cluster, acknowledged: &Acknowledged) {
    let asked: Vec<usize> =
        (0..cluster.nodes.len()).filter(|id| cluster.nodes[*id].is_running()).collect();
    cluster.wait_ready();
    cluster.wait_settled(acknowledged.height());
    cluster.stop_all();
    let asked = || asked.iter().map(|id| &cluster.nodes[*id]);
    let mut first: Option<(&Node, Ledger)> = None;
    for node in asked() {
        no_panic(node);
        let ledger = read(node);
        contains(node, &ledger.state, acknowledged);
        match &first {
            None => first = Some((node, ledger)),
            Some((known, first)) => same(known, first, node, &ledger),
        }
    }
    for node in asked() {
        verified(node, acknowledged.height());
    }
    println!(
        "{} acknowledged writes found in {} ledgers ({} outcomes unknown)",
        acknowledged.writes.len(),
        asked().count(),
        acknowledged.unknown.len()
    );
}

/// Asserts that two ledgers have the same state, and the same blocks at the heights that both have.
#[track_caller]
fn same(node: &Node, ledger: &Ledger, other_node: &Node, other: &Ledger) {
    let (home, other_home) = (node.home.display(), other_node.home.display());
    let common = ledger.blocks.iter().filter(|(height, _)| other.blocks.contains_key(*height));
    let mut count = 0;
    for (height, block) in common {
        assert_eq!(Some(block), other.blocks.get(height), "{home} and {other_home}: {height:?}");
        count += 1;
    }
    assert!(count > 0, "{home} and {other_home} have no block in common");
    let differing = ledger.state.iter().find(|(key, value)| other.state.get(*key) != Some(value));
    assert!(differing.is_none(), "{home} and {other_home} differ: {differing:?}");
    assert_eq!(ledger.state.len(), other.state.len(), "keys of {home} and {other_home}");
}

/// Asserts that `ledger verify` accepts this ledger and that it reaches at least `height`. Returns the height that it
/// reaches.
///
/// # Panics
/// If the ledger is damaged or ends below `height`.
#[track_caller]
pub fn verified(node: &Node, height: u64) -> u64 {
    let limit = wait::DEADLINE + PER_BLOCK * u32::try_from(height).unwrap_or(u32::MAX);
    // After a state transfer the last blocks cannot be executed again until the older ones have arrived.
    let options = ["--accept-incomplete", "-w", "json"];
    let answer = node.ledger_within(limit, "verify", &options).succeeds().json();
    assert_ne!(answer["ok"], Value::Bool(false), "{}: {answer}", node.home.display());
    let reached = answer["height"].as_u64().unwrap_or(0);
    assert!(reached >= height, "{} ends at {reached}, below {height}", node.home.display());
    reached
}

/// Reads a stopped replica's disk.
///
/// # Panics
/// If it cannot be read.
#[track_caller]
#[must_use]
pub fn read(node: &Node) -> Ledger {
    let path = Kind::Ledger.directory(&node.data());
    let (storage, _) =
        RocksStorage::open_read_only(Kind::Ledger, &path, &SharedResources::default())
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let rows = |table| {
        storage
            .scan(table, &[], None, usize::MAX)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    };
    let state = rows(Table::Store).into_iter().map(|(key, row)| {
        let stored = kv::StoredValue::parse(&row).unwrap_or_else(|error| panic!("{error}"));
        (key, AuditedValue { value: stored.value.to_vec(), version: stored.version })
    });
    Ledger { blocks: rows(Table::Blocks).into_iter().collect(), state: state.collect() }
}

#[track_caller]
fn contains(node: &Node, state: &BTreeMap<Vec<u8>, AuditedValue>, acknowledged: &Acknowledged) {
    for (key, written) in &acknowledged.writes {
        let name = String::from_utf8_lossy(key);
        let stored = state.get(key).unwrap_or_else(|| {
            panic!(
                "{} lacks {name}, which was acknowledged at height {}",
                node.home.display(),
                written.height
            )
        });
        assert_eq!(stored.value, written.value, "{name} in {}", node.home.display());
        assert_eq!(stored.version, 1, "{name} in {} was written twice", node.home.display());
    }
    for (key, value) in &acknowledged.unknown {
        if let Some(stored) = state.get(key) {
            let name = String::from_utf8_lossy(key);
            assert_eq!((&stored.value, stored.version), (value, 1), "{name}, of unknown outcome");
        }
    }
}

/// Asserts that no thread of this replica has panicked since the test began, restarts included.
///
/// # Panics
/// If the replica's log has a panic; the message shows the line.
#[track_caller]
pub fn no_panic(node: &Node) {
    let log = node.log_text();
    let panic = log.lines().find(|line| line.contains("panicked"));
    assert!(panic.is_none(), "{}: {panic:?}", node.log.display());
}
