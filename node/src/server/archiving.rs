//! Starts the thread that writes a replica's archive.

use super::Node;
use super::thread::Thread;
use crate::runtime::Failure;
use crate::storage::{Kind, RocksStorage};
use conclave_archive::{Access, Archiver, Flush, Schedule};
use conclave_config::archive::{CREDENTIALS_FILE_NAME, Location};
use conclave_config::home::node_config::NodeConfig;
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::prune_gate::PruneGate;
use std::sync::Arc;

/// The archive of a node, through all its runs.
pub(super) struct Archiving {
    location: Location,
    schedule: Schedule,
    pub(super) prune_gate: Arc<PruneGate>,
}

impl Archiving {
    pub(super) fn of(config: &NodeConfig) -> Option<Self> {
        let snapshot_after_bytes = config.snapshot_after_mb << 20;
        let schedule = Schedule { interval: config.archive_interval, snapshot_after_bytes };
        Some(Self { location: config.archive.clone()?, schedule, prune_gate: Arc::default() })
    }
}

/// `None` if the node has no archive.
pub(super) fn start(
    node: &Node,
    ledger: LedgerHandle<RocksStorage>,
    failure: &Arc<Failure>,
) -> std::io::Result<Option<(Thread<()>, Flush<RocksStorage>)>> {
    let Some(Archiving { location, schedule, prune_gate }) = &node.archive else { return Ok(None) };
    let credentials = Some(node.home.join(CREDENTIALS_FILE_NAME));
    let spared = Vec::from([Kind::Ledger, Kind::Journal].map(|it| it.directory(&node.data)));
    let access = Access { credentials, spared, ..Access::default() };
    let (stop, shared) =
        (access.stop.clone(), (prune_gate.clone(), node.metrics.archive.watch(location)));
    let archiver =
        Archiver::new((location.clone(), access), node.genesis.clone(), ledger, *schedule, shared);
    let flush = archiver.flush();
    Ok(Some((
        Thread::spawn("archive", failure, move || stop.set(), move || archiver.run())?,
        flush,
    )))
}
