//! Snapshot files, of a cluster that signs nothing: there a file's author can make every part pass its checks.

use super::FuzzVerdict;
use super::corpus::{NOW, genesis, key};
use conclave_crypto::digest::{Digest, digest};
use conclave_ledger::executor::Executor;
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::snapshot_file::{SnapshotWriter, restore};
use conclave_protocol::decision::Committed;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::Batch;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use std::sync::Arc;

/// The bytes before the first record.
const BEGINNING_BYTES: usize = 22;

/// The records that end with a checksum, in a file of the first epoch.
const CHECKSUMS: usize = 2;

/// The cluster, with so many organizations that its trie has an inner node.
pub(super) fn unsigned_genesis() -> Genesis {
    let organizations = (0..16).map(|id| format!("organization-{id}")).collect();
    Genesis { protocol: "raft".to_owned(), organizations, ..genesis() }
}

/// A snapshot after one block.
pub(super) fn seed(genesis: &Genesis) -> Vec<u8> {
    let storage = Arc::new(MemoryStorage::new());
    let mut executor =
        Executor::open(storage, KeyValueStore, genesis, ReplicaId(0), Arc::new(key(0)))
            .expect("an empty storage");
    let batch = Arc::new(Batch::new(NOW, false, None, Vec::new()));
    let block = Committed { sequence: Sequence(1), epoch: Epoch(0), batch, proof: vec![1; 8] };
    executor.execute(block).expect("memory does not fail");
    let (target, state) = executor.state_to_save().ok().flatten().expect("any state can be saved");
    let writer = SnapshotWriter::new(executor.reader(), target, state).expect("the block is there");
    writer.flatten().flatten().collect()
}

/// Gives a changed file the right checksums, so that it reaches the checks behind them.
pub(super) fn with_checksums(input: &[u8]) -> Option<Vec<u8>> {
    let mut file = input.to_vec();
    let mut rest = file.get_mut(BEGINNING_BYTES..)?;
    for _ in 0..CHECKSUMS {
        let (length, after) = rest.split_first_chunk_mut()?;
        let (record, after) = after.split_at_mut_checked(u32::from_le_bytes(*length) as usize)?;
        let (bytes, checksum) = record.split_last_chunk_mut()?;
        *checksum = *digest("snapshot-record", &[bytes]).as_bytes();
        rest = after;
    }
    Some(file)
}

pub(super) fn verdict(input: &[u8], genesis: &Genesis) -> FuzzVerdict {
    match restore(input, genesis, None, &Digest::ZERO, &Arc::new(MemoryStorage::new())) {
        Ok(_) => FuzzVerdict::Taken,
        Err(_) => FuzzVerdict::Refused,
    }
}
