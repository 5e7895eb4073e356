//! Opening a ledger, and finishing what a kill or a power loss interrupted.

use super::builds::Builds;
use super::leases::LeaseChanges;
use super::{Executor, ExecutorFetch, write_state};
use crate::blocks::{
    self, LedgerHandle, META_CLUSTER, META_CONSENT, META_DISPUTED, META_DIVERGED, META_EPOCH,
    META_FORMAT, META_TIP, TipRecord, TrieLock, dirty_key,
};
use crate::changelog::Log;
use crate::overlay::Overlay;
use crate::registry::Registry;
use crate::rows::{damaged, read};
use crate::sessions::SessionTable;
use crate::staging::Swap;
use crate::state_machine::StateMachine;
use crate::state_trie::NodeCache;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_application::Applications;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::reached;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::membership::Genesis;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use std::sync::Arc;

/// Why a ledger cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// It belongs to another cluster.
    #[error(
        "this ledger belongs to cluster {found}, not to {expected}; check the genesis file and the data directory"
    )]
    OtherCluster {
        /// The cluster that the ledger belongs to.
        found: Digest,
        /// The cluster of the genesis file.
        expected: Digest,
    },
    /// A newer version wrote it.
    #[error(
        "this ledger has format {found}, and this version reads formats up to {supported}; install a newer version"
    )]
    NewerFormat {
        /// The ledger's format.
        found: u32,
        /// The newest format that this version reads.
        supported: u32,
    },
    /// The disk failed or holds something else than was written.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Opens the ledger of this cluster, and begins it at height 0 when the storage is empty.
    ///
    /// An existing ledger is synced first: a process that was killed may have left rows that are visible and not yet on
    /// the disk, and the tip that is read here must survive a power loss.
    ///
    /// # Errors
    /// [`OpenError`] when the ledger is another cluster's, too new, or unreadable.
    pub fn open(
        storage: Arc<S>,
        machine: M,
        genesis: &Genesis,
        replica: ReplicaId,
        key: Arc<SecretKey>,
    ) -> Result<Self, OpenError> {
        let cluster = genesis.cluster();
        if begun(&*storage, &cluster)? {
            storage.sync()?;
        } else {
            begin(&*storage, genesis, &cluster)?;
        }
        let tip = read(&*storage, Table::Meta, META_TIP)?
            .ok_or_else(|| damaged(Table::Meta, META_TIP, "the tip is missing"))?;
        let diverged = read(&*storage, Table::Meta, META_DIVERGED)?;
        let epoch = read(&*storage, Table::Meta, META_EPOCH)?;
        let interrupted = Swap::interrupted(storage.snapshot()?)?;
        // During a swap the tables hold no consistent state: the registry is loaded when the swap ends.
        let registry = match &interrupted {
            Some(_) => Registry::of_genesis(genesis)?,
            None => Registry::load(&*storage)?,
        };
        let mut executor = Self {
            machine,
            applications: Applications::default(),
            builds: Builds::default(),
            activity: Arc::default(),
            lacking: None,
            first_configuration: Arc::new(Configuration::of_genesis(genesis)),
            consent: read(&*storage, Table::Meta, META_CONSENT)?,
            cluster,
            reader: LedgerHandle::new(storage.clone(), cluster, replica, key, genesis),
            tip,
            epoch,
            registry,
            sessions: SessionTable::default(),
            changelog: Log::open(&*storage)?,
            lease_changes: LeaseChanges::default(),
            trie: TrieLock::default(),
            is_set_aside: Arc::default(),
            diverged,
            fetching: ExecutorFetch::default(),
            broken: false,
            storage,
        };
        *executor.reader.dispute.lock() = read(&*executor.storage, Table::Meta, META_DISPUTED)?;
        if let Some(swap) = interrupted {
            reached!("a swap of state that was cut off goes on");
            executor.swap(swap)?;
        }
        if let Some(certificate) = executor.diverged.clone() {
            reached!("blocks that differ were being set aside at the start");
            // The power may have failed while blocks were set aside.
            executor.set_aside(&certificate)?;
        }
        Ok(executor)
    }

    /// The same executor, which keeps up to so many bytes of the state trie in memory. Without this it keeps only the
    /// inner nodes near the top.
    #[must_use]
    pub fn with_trie_cache(self, bytes: usize) -> Self {
        *self.trie.lock() = NodeCache::new(bytes);
        self
    }
}

/// Whether the storage holds a ledger; an error if that belongs to another cluster or has a newer format.
fn begun<S: Storage>(storage: &S, cluster: &Digest) -> Result<bool, OpenError> {
    let Some(found) = read::<u32, S>(storage, Table::Meta, META_FORMAT)? else {
        return Ok(false);
    };
    if found > blocks::NEWEST_FORMAT {
        return Err(OpenError::NewerFormat { found, supported: blocks::NEWEST_FORMAT });
    }
    match read::<Digest, S>(storage, Table::Meta, META_CLUSTER)? {
        Some(found) if found == *cluster => Ok(true),
        Some(found) => Err(OpenError::OtherCluster { found, expected: *cluster }),
        None => Err(damaged(Table::Meta, META_CLUSTER, "the cluster is missing").into()),
    }
}

/// Writes the state that a cluster starts with.
fn begin<S: Storage>(storage: &S, genesis: &Genesis, cluster: &Digest) -> Result<(), StorageError> {
    let tip = TipRecord {
        height: Sequence(0),
        header: *cluster,
        timestamp: Timestamp(0),
        interval_start: Sequence(1),
        checkpoint_timestamp: Timestamp(0),
    };
    let mut write = WriteBatch::default();
    write.put(Table::Meta, META_FORMAT, wire::encode(&blocks::FORMAT));
    write.put(Table::Meta, META_CLUSTER, wire::encode(cluster));
    write.put(Table::Meta, META_TIP, wire::encode(&tip));
    let mut overlay = Overlay::default();
    for (key, value) in Registry::genesis_rows(genesis) {
        overlay.set(Table::Registry, key, Some(value));
    }
    write_state(&mut write, dirty_key(tip.interval_start, tip.height), overlay);
    storage.write(write, Durability::Synced)
}
