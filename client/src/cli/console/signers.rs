//! Keeps to one commit certificate for each block.
//!
//! A replica keeps the first quorum of votes that reaches it, so two replicas may prove one block by different signers.
//! Both are right, but a page that showed both would seem to contradict itself.

use conclave_client_lib::browse::{Block, Signer};
use conclave_crypto::Digest;
use parking_lot::Mutex;
use std::collections::VecDeque;

/// The most blocks that are remembered.
const BLOCKS_MAX: usize = 4096;

/// The signers of the blocks that the page has shown, by the blocks' hashes. The one shown last is at the end.
#[derive(Default)]
pub(super) struct ShownSigners(Mutex<VecDeque<(Digest, Vec<Signer>)>>);

impl ShownSigners {
    /// The signers with which this block was first shown.
    pub(super) fn of(&self, block: &Block) -> Vec<Signer> {
        let (hash, mut shown) = (block.header.hash(), self.0.lock());
        let known = shown.iter().rposition(|(it, _)| *it == hash).and_then(|at| shown.remove(at));
        let signers = known.map_or_else(|| block.signers.clone(), |(_, signers)| signers);
        if !signers.is_empty() {
            shown.push_back((hash, signers.clone()));
        }
        if shown.len() > BLOCKS_MAX {
            shown.pop_front();
        }
        signers
    }
}
