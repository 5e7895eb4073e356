//! Answers of earlier blocks, for requests that clients send again.
//!
//! One answer is proven by the tree over all of its block's answers, which may be 64 MiB. After a lost connection or a
//! change of views a client sends a whole window of requests again, and those of one block follow each other. So the
//! answers of the block that was read last stay in memory, and each lookup reports how many bytes it had to read.

use super::{LedgerHandle, read, replies, results_key};
use crate::sessions;
use crate::storage::Storage;
use conclave_crypto::digest::Digest;
use conclave_crypto::merkle::MerkleTree;
use conclave_protocol::message::{
    BlockHeader, BlockReplies, BlockResult, SignedRequest, results_tree,
};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::RequestPosition;
use parking_lot::Mutex;
use std::sync::Arc;

/// An answer from an earlier block.
#[derive(Debug)]
pub struct Lookup {
    /// The answer, with a fresh attestation.
    pub replies: BlockReplies,
    /// Bytes of answers that were decoded and hashed for it; 0 if they were in memory.
    pub bytes_read: usize,
}

/// The answers of one block.
struct Answers {
    /// The hash of the block's header. The height does not identify the block: if the ledger is replaced, another block
    /// may have the same height.
    block: Digest,
    results: Vec<BlockResult>,
    tree: MerkleTree,
}

/// The answers of the block that was read last. The cap on a block's answers bounds their size.
#[derive(Default)]
pub(super) struct LastAnswers(Mutex<Option<Arc<Answers>>>);

impl LastAnswers {
    /// A block's answers, and how many bytes were read for them.
    fn of<S: Storage>(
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

impl<S: Storage> LedgerHandle<S> {
    /// The answer to a request that was executed before, from the block that executed it, with a fresh attestation.
    /// `None` when the session table does not remember the request: then only ordering it again tells whether it was
    /// executed.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn lookup(&self, request: &SignedRequest) -> Result<Option<Lookup>, StorageError> {
        let Some(RequestPosition { height, index }) = sessions::recorded(self.storage(), request)?
        else {
            return Ok(None);
        };
        let Some(header) = self.linked_header(height)? else { return Ok(None) };
        let Some((answers, bytes_read)) = self.last_answers.of(self.storage(), &header)? else {
            return Ok(None);
        };
        let position = index as usize;
        let found = answers.results.get(position);
        if found.is_none_or(|result| result.request != request.digest()) {
            return Ok(None);
        }
        let word = self.attest(&header, answers.block);
        let Answers { results, tree, .. } = &*answers;
        let replies = replies(&header, word, results, tree, &[position], self.faults()).pop();
        Ok(replies.map(|replies| Lookup { replies, bytes_read }))
    }
}
