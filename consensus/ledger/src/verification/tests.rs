use super::*;
use crate::budget::Budget;
use crate::executor::Executor;
use crate::fixture::*;
use crate::kv::KeyValueStore;
use crate::memory_storage::MemoryStorage;
use crate::state_machine::{Context, StateView};
use crate::storage::{Durability, TableReader as _, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signature;
use conclave_protocol::decision::Committed;
use conclave_protocol::fixture::{genesis, key};
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::membership::Membership;
use conclave_protocol::state_trie::path;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;
use std::sync::Arc;

/// A correct ledger of `blocks` blocks, whose checkpoints are stable.
fn sound(blocks: u64) -> Arc<MemoryStorage> {
    served(blocks).0
}

/// A state machine that executes as the others do, except that block 3 writes a forged value under `k3`.
struct Forger;

impl StateMachine for Forger {
    fn execute(
        &self,
        view: &mut dyn StateView,
        context: &Context<'_>,
        operations: &[u8],
        _: Option<&mut Budget>,
    ) -> Result<Vec<u8>, StorageError> {
        let (key, value) = (b"k3".to_vec(), b"forged".to_vec());
        let then = vec![Operation::Put { key: key.clone(), value }, Operation::Get { key }];
        let forged = Transaction { then, ..Transaction::default() }.encode();
        let operations = if context.height == Sequence(3) { &forged } else { operations };
        KeyValueStore.execute(view, context, operations, None)
    }
}

/// The batches of [`sound`], which a quorum decided, with other answers, headers and state.
fn forged(blocks: u64) -> (Arc<MemoryStorage>, Vec<Checkpoint>) {
    let decided = served(blocks).1.reader().decided(Sequence(0), usize::MAX, usize::MAX).unwrap();
    let storage = Arc::new(MemoryStorage::new());
    let key = Arc::new(key(0));
    let mut executor =
        Executor::open(storage.clone(), Forger, &genesis(), ReplicaId(0), key).unwrap();
    let mut checkpoints = Vec::new();
    for committed in decided {
        let executed = executor.execute(committed).unwrap().unwrap();
        let done = executed.checkpoint.map(|job| job.run(&*storage).unwrap().unwrap());
        checkpoints.extend(done.map(|done| checkpoint(0, &done)));
    }
    (storage, checkpoints)
}

/// Verifies the ledger, which must find nothing wrong, and then executes its blocks again.
fn executed_again(storage: &MemoryStorage) -> Verified {
    let mut verified = verify(storage, &genesis(), &check).unwrap();
    assert!(verified.ok(), "{verified:?}");
    let mut replay = Replay::new(MemoryStorage::new(), KeyValueStore, &genesis()).unwrap();
    execute_again(storage, &mut verified, &mut replay).unwrap();
    verified
}

/// The fixture's certificates repeat the block's height.
fn check(_: &Membership, committed: &Committed) -> Result<(), String> {
    let expected = vec![committed.sequence.0 as u8; 3];
    if committed.proof == expected { Ok(()) } else { Err("forged".to_owned()) }
}

fn found(storage: &MemoryStorage) -> Option<(u64, String)> {
    let verified = verify(storage, &genesis(), &check).unwrap();
    verified.bad.map(|(height, reason)| (height.0, reason))
}

fn rewrite(storage: &MemoryStorage, table: Table, key: &[u8], value: Option<Vec<u8>>) {
    let mut write = WriteBatch::default();
    match value {
        Some(value) => write.put(table, key, value),
        None => write.delete(table, key),
    }
    storage.write(write, Durability::Synced).unwrap();
}

fn flip(storage: &MemoryStorage, table: Table, key: &[u8], at: usize) {
    let mut value = storage.get(table, key).unwrap().unwrap();
    value[at] ^= 1;
    rewrite(storage, table, key, Some(value));
}

#[test]
fn a_sound_ledger_verifies_at_and_between_checkpoints() {
    for blocks in 0..10 {
        let storage = sound(blocks);
        let verified = verify(&*storage, &genesis(), &check).unwrap();
        assert!(verified.ok(), "{verified:?}");
        assert_eq!((verified.height.0, verified.blocks_checked), (blocks, blocks));
        assert_eq!(verified.certified_first, None);
        assert_eq!((verified.certified.0, verified.only_stored()), (blocks / 4 * 4, blocks % 4));
        let verified = executed_again(&storage);
        assert!(verified.ok(), "{verified:?}");
        assert_eq!((verified.executed_again.0, verified.only_stored()), (blocks, 0));
    }
}

#[test]
fn forged_answers_and_state_are_found_by_executing_the_blocks_again() {
    for blocks in [4, 8, 9] {
        let (storage, _) = forged(blocks);
        let (height, reason) = executed_again(&storage).bad.expect("the forgery is found");
        assert_eq!((height.0, reason.contains("another header")), (3, true), "{reason}");
    }
}

#[test]
fn a_value_changed_above_the_last_certificate_is_found_by_executing_the_blocks_again() {
    let storage = sound(9);
    // The changes since the checkpoint are forged as well, so that the state fits the trie.
    let row = storage.get(Table::Store, b"k3").unwrap().unwrap();
    let value = [&row[..row.len() - 1], b"w"].concat();
    let leaf = state_trie::DirtyLeaf::new(Table::Store, b"k3", Some(&value));
    rewrite(&storage, Table::Store, b"k3", Some(value));
    let key = crate::blocks::dirty_key(Sequence(9), Sequence(10));
    rewrite(&storage, Table::Dirty, &key, Some(wire::encode(&vec![leaf])));
    let (height, reason) = executed_again(&storage).bad.expect("the change is found");
    assert_eq!((height.0, reason.contains("\"k3\" of store")), (9, true), "{reason}");
}

#[test]
fn a_certificate_that_no_quorum_signed_is_found() {
    let nobody = Signature::from([0; 64]);
    let forgeries: [fn(&mut CheckpointCertificate, Signature); 3] = [
        |forged, nobody| forged.signatures.iter_mut().for_each(|signed| signed.1 = nobody),
        |forged, nobody| forged.signatures[2].1 = nobody,
        |forged, _| forged.signatures.truncate(2),
    ];
    for forge in forgeries {
        let (storage, checkpoints) = forged(8);
        let mut certificate = certify(checkpoints.last().unwrap());
        forge(&mut certificate, nobody);
        let key = crate::blocks::certificate_key(Sequence(8));
        rewrite(&storage, Table::Checkpoints, &key, Some(wire::encode(&certificate)));
        let (height, reason) = found(&storage).expect("the forgery is found");
        assert_eq!((height, reason.contains("proves nothing")), (8, true), "{reason}");
    }
}

#[test]
fn any_flipped_byte_of_a_header_is_found_at_its_block() {
    let sound = sound(7);
    let bytes = sound.get(Table::Blocks, &height_key(Sequence(5))).unwrap().unwrap().len();
    for at in 0..bytes {
        let storage = sound.copy();
        flip(&storage, Table::Blocks, &height_key(Sequence(5)), at);
        let (height, reason) = found(&storage).expect("the change is found");
        // If nothing inside the block contradicts the change, the parent hash in the next block does.
        assert!(
            height == 5 || (height == 6 && reason.contains("parent")),
            "{at}: {height} {reason}"
        );
    }
}

/// The case's name, the table and key of a row, its new value, and a part of the reason that is reported.
type Case<'a> = (&'a str, Table, &'a [u8], Option<Vec<u8>>, &'a str);

#[test]
fn a_changed_block_is_found_and_named() {
    let (key, results) = (height_key(Sequence(3)), crate::blocks::results_key(Sequence(3)));
    let other = sound(7).get(Table::Bodies, &height_key(Sequence(4))).unwrap();
    let cases: [Case<'_>; 8] = [
        ("header gone", Table::Blocks, &key, None, "header is missing"),
        ("results gone", Table::Blocks, &results, None, "results are missing"),
        ("body gone", Table::Bodies, &key, None, "body is missing"),
        ("body of another block", Table::Bodies, &key, other, "not the batch"),
        ("garbled body", Table::Bodies, &key, Some(vec![1; 9]), "not a batch"),
        ("certificate gone", Table::Commits, &key, None, "certificate is missing"),
        ("certificate forged", Table::Commits, &key, Some(vec![9; 3]), "forged"),
        ("results garbled", Table::Blocks, &results, Some(vec![255; 30]), "decode"),
    ];
    for (name, table, key, value, expected) in cases {
        let storage = sound(7);
        rewrite(&storage, table, key, value);
        let (height, reason) = found(&storage).expect(name);
        assert_eq!(height, 3, "{name}: {reason}");
        assert!(reason.contains(expected), "{name}: {reason}");
    }
    let storage = sound(7);
    flip(&storage, Table::Blocks, &results, 8 + 32 + 8 + 3);
    assert_eq!(found(&storage).unwrap(), (3, "the results do not match the results root".into()));
}

#[test]
fn changed_state_is_found_at_a_checkpoint_and_between() {
    for blocks in [8, 9] {
        for (table, key) in [(Table::Store, b"k3".as_slice()), (Table::Registry, b"membership")] {
            let storage = sound(blocks);
            let row = storage.get(table, key).unwrap().unwrap();
            flip(&storage, table, key, row.len() - 1);
            let (height, reason) = found(&storage).expect("the change is found");
            assert_eq!(height, blocks, "{reason}");
            if blocks == 8 {
                let key = String::from_utf8_lossy(key);
                assert!(reason.contains(&*key), "names the key: {reason}");
            }
        }
        let storage = sound(blocks);
        rewrite(&storage, Table::Store, b"slipped in", Some(vec![0; 25]));
        assert_eq!(found(&storage).unwrap().0, blocks);
    }
}

#[test]
fn a_state_and_trie_changed_together_differ_from_the_signed_checkpoint() {
    let storage = sound(8);
    let mut leaf = vec![];
    rewrite(&storage, Table::Store, b"k3", Some(vec![0; 25]));
    leaf.push((
        path(Table::Store, b"k3"),
        state_trie::DirtyLeaf::new(Table::Store, b"k3", Some(&[0; 25])),
    ));
    let (root, mut batch) = state_trie::update(&*storage.snapshot().unwrap(), leaf).unwrap();
    let mut stood: Checkpoint = read(&*storage, Table::Meta, META_CHECKPOINT).unwrap().unwrap();
    stood.state_root = root;
    batch.put(Table::Meta, META_CHECKPOINT, wire::encode(&stood));
    storage.write(batch, Durability::Synced).unwrap();
    let (height, reason) = found(&storage).unwrap();
    assert_eq!((height, reason.contains("quorum signed")), (8, true), "{reason}");
}

#[test]
fn a_tip_that_does_not_match_the_last_block_is_found() {
    let storage = sound(7);
    let mut tip: TipRecord = read(&*storage, Table::Meta, META_TIP).unwrap().unwrap();
    tip.header = Digest::ZERO;
    rewrite(&storage, Table::Meta, META_TIP, Some(wire::encode(&tip)));
    assert_eq!(found(&storage).unwrap().0, 7);
}
