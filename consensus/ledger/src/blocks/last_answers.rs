//! A cache of one block's answers, with the Merkle tree that proves them.

use super::results_key;
use crate::rows::read;
use crate::storage::Storage;
use conclave_crypto::digest::Digest;
use conclave_crypto::merkle::MerkleTree;
use conclave_protocol::message::{BlockHeader, BlockResult, results_tree};
use conclave_protocol::table::{StorageError, Table};
use parking_lot::Mutex;
use std::sync::Arc;

/// The answers of one block.
pub(super) struct Answers {
    /// The hash of the block's header. The height does not identify the block: if the ledger is replaced, another block
    /// may have the same height.
    pub(super) block: Digest,
    pub(super) results: Vec<BlockResult>,
    pub(super) tree: MerkleTree,
}

/// The answers of the block that was read last. The cap on a block's answers bounds their size.
#[derive(Default)]
pub(super) struct LastAnswers(Mutex<Option<Arc<Answers>>>);

impl LastAnswers {
    /// A block's answers, and how many bytes were read for them.
    pub(super) fn of<S: Storage>(
        &self,
        storage: &S,
        header: &BlockHeader,
    ) -> Result<Option<(Arc<Answers>, usize)>, StorageError> {
        let block = header.hash();
        // A thread that panicked while it held the lock left the old answers or none, and both are valid.
        let mut last = self.0.lock();
        if let Some(answers) = last.as_ref().filter(|answers| answers.block == block) {
            return Ok(Some((answers.clone(), 0)));
        }
        // Two blocks of answers are never held at once.
        *last = None;
        let key = results_key(header.height);
        let Some(results) = read::<Vec<BlockResult>, S>(storage, Table::Blocks, &key)? else {
            return Ok(None);
        };
        let bytes = results.iter().map(|result| result.outcome.len()).sum();
        let answers = Arc::new(Answers { block, tree: results_tree(&results), results });
        *last = Some(answers.clone());
        Ok(Some((answers, bytes)))
    }
}
