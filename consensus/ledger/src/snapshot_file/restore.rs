//! Makes a ledger of a snapshot.

use super::error::{SnapshotError, invalid};
use super::reader::{SnapshotPart, Summary, read};
use crate::blocks::{FillError, META_FORMAT, epoch_end_key, format_of};
use crate::executor::{Executor, OpenError};
use crate::kv::KeyValueStore;
use crate::registry::Registry;
use crate::storage::{Durability, Storage, Write, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::membership::Genesis;
use conclave_protocol::table::Table;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::wire;
use std::io::Read;
use std::sync::Arc;

/// The size of one write. It is small in tests, so that a restore takes many. Bytes.
const WRITE_BYTES: usize = if cfg!(test) { 500 } else { 1 << 20 };

/// Checks a snapshot as [`read`] does, and turns an empty storage into the ledger that a transfer of its state would
/// leave. Returns the tip from which an engine then starts.
///
/// Rows are written before they are proven. So the caller must discard the storage unless this succeeds, also after a
/// crash: it fills a draft, and puts that in its place afterwards.
///
/// # Errors
/// The first fault of the file, and when the storage fails.
///
/// # Panics
/// If the storage is not empty.
pub fn restore<S: Storage>(
    input: impl Read,
    genesis: &Genesis,
    known: Option<EpochChain>,
    secret: &Digest,
    draft: &Arc<S>,
) -> Result<(Summary, LedgerTip), SnapshotError> {
    assert!(draft.last(Table::Meta, None)?.is_none(), "a snapshot is restored into a new storage");
    // This executor signs nothing, so any key will do.
    let key = Arc::new(SecretKey::from_seed([0; 32]));
    let mut executor = Executor::open(draft.clone(), KeyValueStore, genesis, ReplicaId(0), key)
        .map_err(|error| match error {
            OpenError::Storage(error) => error.into(),
            OpenError::OtherCluster { .. } | OpenError::NewerFormat { .. } => invalid(error),
        })?;
    let (mut batch, mut bytes, mut block) = (WriteBatch::default(), 0, None);
    for (key, _) in Registry::genesis_rows(genesis) {
        batch.delete(Table::Registry, key);
    }
    let summary = read(input, genesis, known, secret, &mut |part| {
        match part {
            SnapshotPart::EpochEnd(end) => {
                batch.put(Table::Checkpoints, epoch_end_key(end.header.epoch), wire::encode(end));
            }
            SnapshotPart::Node(position, node) => batch.put(Table::Trie, position.key(), node),
            SnapshotPart::Row(table, key, value) => batch.put(table, key, value),
            SnapshotPart::Block(stored) => block = Some(stored.clone()),
            SnapshotPart::Rows(_) => {}
        }
        bytes += batch.writes.last().map_or(0, Write::bytes);
        if bytes < WRITE_BYTES {
            return Ok(());
        }
        bytes = 0;
        draft.write(std::mem::take(&mut batch), Durability::Buffered)
    })?;
    if summary.version > ClusterVersion::FIRST {
        // A release without this version would take the switch for damage.
        batch.put(Table::Meta, META_FORMAT, wire::encode(&format_of(summary.version)));
    }
    executor.install(&summary.target.header, &summary.target.certificate, batch)?;
    if let Some(block) = block {
        executor.reader().fill(&block).map_err(|error| match error {
            FillError::Storage(error) => error.into(),
            FillError::Unproven(_) => invalid(error),
        })?;
        draft.sync()?;
    }
    Ok((summary, executor.tip()?))
}
