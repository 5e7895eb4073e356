//! A certified state from which `ledger audit`, `ledger verify` or `archive replay` begins in place of the genesis.

use super::{Home, scratch, unreadable};
use crate::commands::CommandError;
use crate::commands::snapshot_input::SnapshotFile;
use crate::machine::Machine;
use crate::storage::{Kind, RocksStorage, SharedResources};
use conclave_config::ExitCode;
use conclave_crypto::Digest;
use conclave_ledger::blocks::{CertificateCheck, Chain, header};
use conclave_ledger::executor::Replay;
use conclave_ledger::own_snapshot::OwnSnapshot;
use conclave_ledger::snapshot_file::Summary;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// A state that the genesis proves, and a ledger with the ends of the epochs before it.
pub(crate) struct StartingState {
    pub(crate) ledger: RocksStorage,
    pub(crate) target: TransferTarget,
    /// The directory of `ledger`, if that was restored from a file. It is deleted after the ledger is closed.
    _directory: Option<TempDir>,
}

impl StartingState {
    /// Checks a replica's own snapshot with `genesis` alone, and moves the replay to it.
    pub(super) fn of_home(
        home: &Home,
        (genesis, commits): (&Genesis, CertificateCheck<'_>),
        replay: &mut Replay<RocksStorage, Machine>,
    ) -> Result<Self, CommandError> {
        // The last blocks are not needed, and a replica that prunes would move its snapshot during a wait for them.
        let ledger = if home.is_running { home.pinned_ledger() } else { home.ledger() }?;
        let replica = home.replica;
        let Some((target, state)) = OwnSnapshot::open(&ledger).map_err(unreadable)? else {
            let message = format!("replica {replica} has no snapshot of its own; leave --home out");
            return Err(CommandError::new(ExitCode::InvalidInput, message));
        };
        let refused = |reason: &str| {
            let message = format!("the snapshot of replica {replica} proves nothing: {reason}");
            CommandError::new(ExitCode::Error, message)
        };
        Chain::new(genesis, commits).skip_past(&ledger, &target).map_err(|it| refused(&it))?;
        if !replay.begin_at(&target, &*state.tables).map_err(scratch::refused)? {
            return Err(refused("its rows are not the certified ones"));
        }
        Ok(Self { ledger, target, _directory: None })
    }

    /// Checks a snapshot file with `genesis` alone, and moves the replay to it.
    pub(crate) fn of_file(
        file: &Path,
        genesis: &Genesis,
        replay: &mut Replay<RocksStorage, Machine>,
    ) -> Result<Self, CommandError> {
        let snapshot = SnapshotFile::open(file)?;
        Self::of_snapshot(|draft| snapshot.restore(genesis, draft), genesis, replay)
    }

    /// Moves the replay to the snapshot that `restore` checks and unpacks.
    pub(crate) fn of_snapshot(
        restore: impl FnOnce(&Arc<RocksStorage>) -> Result<(Summary, LedgerTip), CommandError>,
        genesis: &Genesis,
        replay: &mut Replay<RocksStorage, Machine>,
    ) -> Result<Self, CommandError> {
        let directory = scratch::directory()?;
        let (path, cluster) = (directory.path().join("snapshot"), genesis.cluster());
        let resources = SharedResources::default();
        let (summary, _) = RocksStorage::fill(Kind::Ledger, &path, &cluster, &resources, restore)?;
        let ledger = RocksStorage::open(Kind::Ledger, &path, &cluster, &resources)?;
        if !replay.begin_at(&summary.target, &ledger).map_err(scratch::refused)? {
            return Err(scratch::refused("the disk did not keep the snapshot's rows"));
        }
        Ok(Self { ledger, target: summary.target, _directory: Some(directory) })
    }

    /// The height of the state.
    pub(crate) fn height(&self) -> Sequence {
        self.target.height()
    }

    /// Moves a new chain to just before the first block of an export, which lies at most one above the state.
    pub(crate) fn reach(&self, chain: &mut Chain<'_>, first: &BlockHeader) -> Result<(), String> {
        if first.height > self.height() {
            chain.skip_past(&self.ledger, &self.target)
        } else {
            chain.skip_to(&self.ledger, first)
        }
    }

    /// Whether the ledger's headers lead from the state down to an export's last block. A running replica may have taken
    /// a newer snapshot since the export.
    pub(crate) fn descends_from(&self, last: Sequence, hash: Digest) -> Result<bool, CommandError> {
        let mut parent = self.target.header.parent;
        for height in (last.next().0..self.height().0).rev() {
            match header(&self.ledger, Sequence(height)).map_err(unreadable)? {
                Some(header) if header.hash() == parent => parent = header.parent,
                Some(_) => return Ok(false),
                None => {
                    let message = format!(
                        "the replica has pruned block {height} since the export; run `conclave-node snapshot save`, \
                         export again, and audit with --snapshot"
                    );
                    return Err(CommandError::new(ExitCode::InvalidInput, message));
                }
            }
        }
        Ok(parent == hash)
    }

    /// Checks a block that the state already contains. The hashes of the blocks between them prove it, provided that
    /// the export reaches the state.
    pub(crate) fn covers(&self, header: &BlockHeader) -> Result<bool, String> {
        if header.height == self.height() && *header != self.target.header {
            return Err("the snapshot is of another block".to_owned());
        }
        Ok(header.height <= self.height())
    }
}
