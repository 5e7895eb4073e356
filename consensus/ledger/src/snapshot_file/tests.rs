//! Snapshots that are right, damaged and forged, and restores that a power failure interrupts.

use super::format::{self, RECORD_BYTES_MAX, Records};
use super::*;
use crate::executor::Executor;
use crate::fixture::*;
use crate::kv::KeyValueStore;
use crate::memory_storage::MemoryStorage;
use crate::verification::verify;
use conclave_crypto::digest::Digest;
use conclave_protocol::decision::Committed;
use conclave_protocol::fixture::{ADMIN, STRANGER, genesis, key};
use conclave_protocol::kv::Transaction;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Batch, BlockHeader, CheckpointCertificate, EpochEnd};
use conclave_protocol::table::Table;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use std::sync::Arc;

const SECRET: Digest = Digest::from_bytes([9; 32]);

/// The heights at which epochs 0 and 1 end. The second is a checkpoint in any case.
const ENDS: [u64; 2] = [6, 24];

/// A replica of the fixture's cluster, or of the same one without signatures.
struct Replica {
    genesis: Genesis,
    storage: Arc<MemoryStorage>,
    executor: Ledger,
}

impl Replica {
    fn over(genesis: &Genesis, storage: Arc<MemoryStorage>) -> Self {
        let executor =
            Executor::open(storage.clone(), KeyValueStore, genesis, ReplicaId(0), Arc::new(key(0)));
        Self { genesis: genesis.clone(), storage, executor: executor.unwrap() }
    }

    fn at(genesis: &Genesis, height: u64) -> Self {
        let mut replica = Self::over(genesis, Arc::default());
        replica.run_to(height);
        replica
    }

    /// Executes blocks that put a key each, except those that end an epoch.
    fn run_to(&mut self, height: u64) {
        let is_signed = self.genesis.faults().replicas_may_lie();
        for height in self.executor.height().0 + 1..=height {
            let epoch = self.executor.registry().membership().epoch;
            let put = Transaction::put(format!("k{height}"), "value");
            let (change, requests) = match height {
                1 => (None, vec![open_session(ADMIN, 0, None)]),
                _ if is_signed && ENDS.contains(&height) => {
                    (Some(rejoin(epoch.0 as u8, epoch.0, 1)), vec![])
                }
                _ => (None, vec![submit(ADMIN, (1, height, 0), &put)]),
            };
            let batch = Batch::new(Timestamp(height), false, change, requests);
            let block = Committed { epoch, ..committed(height, batch) };
            if let (_, Some(done)) = run_with_checkpoint(&mut self.executor, &self.storage, block) {
                let mut certificate = certify(&checkpoint(epoch.0, &done));
                certificate.signatures.retain(|_| is_signed);
                self.executor.store_stable(&certificate, false).unwrap();
            }
        }
    }

    fn writer(&mut self) -> Option<SnapshotWriter<MemoryStorage>> {
        let (target, state) = self.executor.state_to_save().unwrap()?;
        Some(SnapshotWriter::new(self.executor.reader(), target, state).unwrap())
    }

    fn save(&mut self) -> Vec<u8> {
        self.writer().unwrap().flat_map(Result::unwrap).collect()
    }
}

fn unsigned_genesis() -> Genesis {
    Genesis { protocol: "raft".to_owned(), ..genesis() }
}

fn check(file: &[u8], genesis: &Genesis) -> Result<Summary, SnapshotError> {
    read(file, genesis, None, &SECRET, &mut |_| Ok(()))
}

/// Why the fixture's snapshot of height 28 is refused after this change to its records.
fn refusal(forge: impl FnOnce(&mut Vec<Vec<u8>>)) -> String {
    refusal_in(&genesis(), forge)
}

fn refusal_in(genesis: &Genesis, forge: impl FnOnce(&mut Vec<Vec<u8>>)) -> String {
    let file = Replica::at(genesis, 28).save();
    let mut input = Records::open(&file[..]).unwrap();
    let mut records: Vec<_> =
        std::iter::from_fn(|| input.next(RECORD_BYTES_MAX).ok().map(Vec::from)).collect();
    forge(&mut records);
    let mut file = format::beginning();
    records.iter().for_each(|record| format::put(&mut file, &[record]));
    check(&file, genesis).unwrap_err().to_string()
}

/// Changes the value in a record, and gives it the right checksum.
fn edit<T: serde::Serialize + serde::de::DeserializeOwned>(
    record: &mut Vec<u8>,
    change: impl FnOnce(&mut T),
) {
    let mut value = wire::decode_stored(&record[..record.len() - 32]).unwrap();
    change(&mut value);
    let mut bytes = Vec::new();
    format::put_value(&mut bytes, &value);
    *record = bytes.split_off(4);
}

fn index_of_row(records: &[Vec<u8>], key: &[u8]) -> usize {
    let is_it = |record: &Vec<u8>| {
        format::row(record).is_some_and(|row| (row.0, row.1) == (Table::Store, key))
    };
    records.iter().position(is_it).unwrap()
}

#[test]
fn a_restored_ledger_verifies_and_goes_on_as_the_saved_one_does() {
    // Inside the first epoch, at the ends of epochs and after them; without signatures also between checkpoints.
    let signed = [4, 6, 24, 28].map(|height| (genesis(), height));
    for (genesis, height) in signed.into_iter().chain([1, 7, 28].map(|it| (unsigned_genesis(), it)))
    {
        let mut saved = Replica::at(&genesis, height);
        let (file, draft) = (saved.save(), Arc::new(MemoryStorage::new()));
        let (summary, tip) = restore(&file[..], &genesis, None, &SECRET, &draft).unwrap();
        assert_eq!((tip.height, summary.bytes), (Sequence(height), file.len() as u64));
        assert_eq!(tip.epoch_ends, saved.executor.tip().unwrap().epoch_ends);
        draft.crash(0);
        assert_eq!(state(&draft), state(&saved.storage), "at {height}");
        let mut restored = Replica::over(&genesis, draft);
        assert_eq!(restored.save(), file, "at {height}");
        for replica in [&mut saved, &mut restored] {
            replica.run_to(32);
            assert_eq!(verify(&*replica.storage, &genesis, &|_, _| Ok(())).unwrap().bad, None);
        }
        assert_eq!(restored.save(), saved.save(), "from {height}");
    }
}

#[test]
fn a_snapshot_is_of_its_height_while_the_ledger_goes_on() {
    let mut replica = Replica::at(&genesis(), 20);
    let expected = replica.save();
    let mut file = Vec::new();
    for (height, chunk) in (21..).zip(replica.writer().unwrap()) {
        file.extend(chunk.unwrap());
        replica.run_to(height);
    }
    assert!(replica.executor.height().0 > ENDS[1]);
    assert_eq!(file, expected);
    assert_eq!(check(&file, &genesis()).unwrap().keys, 18);
}

#[test]
fn a_state_between_checkpoints_is_not_saved_where_replicas_may_lie() {
    assert!(Replica::at(&genesis(), 5).writer().is_none());
    assert!(Replica::at(&unsigned_genesis(), 0).writer().is_none());
}

#[test]
fn a_snapshot_with_any_byte_changed_missing_or_added_is_refused() {
    for (genesis, height) in [(genesis(), 6), (unsigned_genesis(), 16)] {
        let mut file = Replica::at(&genesis, height).save();
        for at in 0..file.len() {
            assert!(
                matches!(check(&file[..at], &genesis), Err(SnapshotError::Cut(_))),
                "cut at {at}"
            );
            file[at] ^= 1 << (at % 8);
            assert!(check(&file, &genesis).is_err(), "changed at {at}");
            file[at] ^= 1 << (at % 8);
        }
        assert!(check(&file, &genesis).is_ok());
        file.push(0);
        assert!(matches!(check(&file, &genesis), Err(SnapshotError::Invalid(_))));
    }
}

#[test]
fn other_files_clusters_and_formats_are_told_apart() {
    let mut file = Replica::at(&genesis(), 4).save();
    assert!(matches!(check(b"{\"key\":1}", &genesis()), Err(SnapshotError::NotSnapshot)));
    assert!(matches!(check(&file, &unsigned_genesis()), Err(SnapshotError::OtherCluster { .. })));
    let beginning = format::beginning().len();
    file[beginning..beginning + 4].fill(u8::MAX);
    assert!(check(&file, &genesis()).unwrap_err().to_string().contains("claims 4294967295 bytes"));
    file[beginning - 4] += 1;
    assert!(matches!(check(&file, &genesis()), Err(SnapshotError::Newer(_))));
}

#[test]
fn rows_must_be_those_of_the_trie_in_the_order_of_their_keys() {
    let swapped = refusal(|records| {
        let at = index_of_row(records, b"k10");
        records.swap(at, at + 1);
    });
    assert!(swapped.contains("out of order"), "{swapped}");
    let twice = refusal(|records| {
        let at = index_of_row(records, b"k10");
        records[at + 1] = records[at].clone();
    });
    assert!(twice.contains("out of order"), "{twice}");
    let other_value = refusal(|records| {
        let at = index_of_row(records, b"k10");
        records[at].push(b'!');
    });
    assert!(other_value.contains("not those of its state root"), "{other_value}");
    let other_table = refusal(|records| records.last_mut().unwrap()[0] = Table::Evidence as u8);
    assert!(other_table.contains("malformed"), "{other_table}");
}

#[test]
fn the_state_must_be_signed_by_a_quorum_that_the_genesis_proves() {
    let certificate = |change: fn(&mut CheckpointCertificate)| {
        refusal(|records| {
            edit(&mut records[0], |it: &mut TransferTarget| change(&mut it.certificate))
        })
    };
    assert!(certificate(|it| it.signatures.truncate(2)).contains("2 signatures"));
    assert!(certificate(|it| it.checkpoint.state_root = Digest::ZERO).contains("does not verify"));
    let end = |change: fn(&mut EpochEnd)| refusal(|records| edit(&mut records[1], change));
    assert!(end(|it| it.certificate.signatures.clear()).contains("0 signatures"));
    assert!(end(|it| it.next.members[0].key = key(STRANGER).public()).contains("other members"));
    assert!(end(|it| it.next.first += 1).contains("other members"));
    assert!(end(|it| it.header.epoch = Epoch(1)).contains("out of order"));
    assert!(refusal(|records| drop(records.remove(1))).contains("out of order"));
}

#[test]
fn the_block_of_the_state_must_fit_the_ends_of_epochs_and_the_stored_block() {
    let header = |change: fn(&mut BlockHeader)| {
        refusal(|records| edit(&mut records[0], |it: &mut TransferTarget| change(&mut it.header)))
    };
    assert!(header(|it| it.height = Sequence(ENDS[1])).contains("before the start of its epoch"));
    let as_end = |it: &mut BlockHeader| (it.epoch, it.next_epoch) = (Epoch(1), Epoch(2));
    assert!(header(as_end).contains("last end of an epoch is not its block"));
    let unsigned = refusal_in(&unsigned_genesis(), |records| {
        edit(&mut records[0], |it: &mut TransferTarget| it.header.timestamp = Timestamp(1))
    });
    assert!(unsigned.contains("not the one of its state"), "{unsigned}");
}

#[test]
fn a_restore_succeeds_only_when_a_power_failure_can_take_nothing_of_it() {
    for genesis in [genesis(), unsigned_genesis()] {
        let mut saved = Replica::at(&genesis, 28);
        let file = saved.save();
        let restored = (0..).find_map(|write| {
            let draft = Arc::new(MemoryStorage::new());
            draft.fail_at(write);
            match restore(&file[..], &genesis, None, &SECRET, &draft) {
                Ok(_) => Some((write, draft)),
                Err(SnapshotError::Storage(_)) => None,
                Err(error) => panic!("a failure of write {write} is blamed on the file: {error}"),
            }
        });
        let (writes, draft) = restored.unwrap();
        assert!(writes > 5, "{writes} writes are too few for the test");
        draft.crash(0);
        assert_eq!(Replica::over(&genesis, draft).save(), file);
    }
}
