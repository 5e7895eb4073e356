//! Revisions that a read must not report, because its block changes the key again.
//!
//! For a transaction a revision is a height, so two writes of one block have the same revision. A read between them would report a
//! revision that the key still has after the second write. A later compare with that revision would hold, and its
//! transaction would overwrite a value that its client never saw.
//!
//! So such a read reports a revision that is one too low. The key never has that one again, the compare fails, and the
//! client's next read is of a later block.

use crate::state_machine::FinishedTransaction;
use conclave_crypto::reached;
use conclave_protocol::key_changes::{KeyChange, of_tagged};
use conclave_protocol::kv::{Answer, KeyValue, Operation, OperationResult, Transaction};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// Lowers the revisions of the entries that this block wrote, then read, and then changed again.
pub(super) fn lower_revisions(height: Sequence, transactions: &mut [FinishedTransaction<'_>]) {
    // Nearly all blocks read nothing that they wrote, and their results then lack the bytes of the height.
    let revision = wire::encode(&height);
    let may_read =
        |it: &FinishedTransaction<'_>| it.result.windows(revision.len()).any(|it| it == revision);
    let Some(first) = transactions.iter().position(may_read) else { return };
    // The keys that later operations change, and whether one of those deletes the key.
    let mut later: BTreeMap<Vec<u8>, bool> = BTreeMap::new();
    for finished in transactions[first..].iter_mut().rev() {
        // A call reports revisions, which are never ambiguous, but its writes count.
        let effects = of_tagged(finished.operations, finished.result).unwrap_or_default();
        for (key, change) in effects.changes {
            *later.entry(key).or_default() |= change == KeyChange::Delete;
        }
        let (Ok(transaction), Ok(Answer::Done { succeeded, mut results })) = (
            wire::decode::<Transaction>(finished.operations, wire::FRAME_BYTES_MAX),
            Answer::decode(finished.result),
        ) else {
            continue;
        };
        let branch = if succeeded { transaction.then } else { transaction.otherwise };
        for (operation, result) in branch.into_iter().zip(&mut results).rev() {
            match (operation, result) {
                (Operation::Put { key, .. }, _) => _ = later.entry(key).or_insert(false),
                (Operation::Delete { key }, OperationResult::Delete { deleted: true }) => {
                    later.insert(key, true);
                }
                (_, OperationResult::Get(Some(entry))) => lower(entry, height, &later),
                (_, OperationResult::Range { entries, .. }) => {
                    entries.iter_mut().for_each(|entry| lower(entry, height, &later));
                }
                _ => {}
            }
        }
        *finished.result = wire::encode(&Answer::Done { succeeded, results });
    }
}

fn lower(entry: &mut KeyValue, height: Sequence, later: &BTreeMap<Vec<u8>, bool>) {
    let Some(is_deleted) = later.get(&entry.key) else { return };
    if entry.mod_revision == height {
        reached!("a read lies between two writes of its block");
        entry.mod_revision = height.minus(1);
    }
    if entry.create_revision == height && *is_deleted {
        entry.create_revision = height.minus(1);
    }
}
