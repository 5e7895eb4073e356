//! Keeps the tally of each block that answers an outstanding request, until the block is proven.

use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signature;
use conclave_protocol::proven_header::{AttestationError, Signers};
use conclave_protocol::receipt::ProvenBlock;
use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The most blocks that are remembered for each replica that attests them, and the most proven blocks in all. A correct
/// replica needs at most one per outstanding request, and one more where a request was ordered twice.
pub(super) const BLOCKS_MAX: usize = 2 * conclave_protocol::message::REQUEST_WINDOW as usize;

/// What is known of a block after a reply.
pub(super) enum TallyResult {
    /// Too few replicas vouch for it.
    Unproven,
    /// Enough replicas vouch for it, but none of the client's own.
    LacksOwn,
    /// The block is true, but the signatures for its receipts are missing and may still come.
    Unsigned(Arc<ProvenBlock>),
    /// Nothing more can be expected.
    Proven(Arc<ProvenBlock>),
}

enum Block {
    Gathering(Box<Signers>),
    Proven(Arc<ProvenBlock>),
}

/// The blocks that answer outstanding requests.
///
/// Memory: at most [`BLOCKS_MAX`] blocks per replica, each of a header and at most f+1 signatures.
/// When a replica attests more blocks, its own oldest attestations are forgotten, never another's. f liars alone prove
/// no block, and so cannot displace proven blocks either.
#[derive(Default)]
pub(super) struct Tally {
    blocks: BTreeMap<Digest, Block>,
    vouched: BTreeMap<ReplicaId, VecDeque<Digest>>,
    proven: VecDeque<Digest>,
}

impl Tally {
    /// Counts a replica's reply for the header whose empty tally is `signers`. Where answers are `signed`, a signature
    /// is checked only if it can still matter: once per block and replica, and never for a proven block.
    pub(super) fn count(
        &mut self,
        mut signers: Signers,
        replica: ReplicaId,
        signature: Signature,
        signed: bool,
    ) -> Result<TallyResult, AttestationError> {
        let hash = signers.hash();
        if let Some(Block::Proven(block)) = self.blocks.get(&hash) {
            return Ok(TallyResult::Proven(block.clone()));
        }
        if let Some(Block::Gathering(earlier)) = self.blocks.get(&hash) {
            signers.take_over(Signers::clone(earlier));
        }
        let is_new = !signers.counts(replica);
        match (signers.has_kept_key(replica), signed) {
            (true, true) => signers.attest(replica, signature)?,
            (true, false) => signers.attest_unchecked(replica, signature),
            (false, _) => {}
        }
        signers.confirm(replica);
        if is_new && signers.counts(replica) {
            self.remember(hash, replica);
        }
        let confirmed = || signers.confirmed().filter(|_| !signed || !signers.can_be_attested());
        if let Some(proven) = signers.attested().or_else(confirmed) {
            return Ok(TallyResult::Proven(self.keep(hash, ProvenBlock::new(&proven, &signers))));
        }
        let unsigned = signers.confirmed().map(|proven| ProvenBlock::new(&proven, &signers));
        let lacks_own = signers.has_enough_confirmations() && !signers.has_own_word();
        let unproven = if lacks_own { TallyResult::LacksOwn } else { TallyResult::Unproven };
        if signers.counts(replica) {
            self.blocks.insert(hash, Block::Gathering(Box::new(signers)));
        }
        Ok(unsigned.map_or(unproven, TallyResult::Unsigned))
    }

    /// Keeps a proven block, and forgets the oldest one if there are too many.
    fn keep(&mut self, hash: Digest, block: Arc<ProvenBlock>) -> Arc<ProvenBlock> {
        self.blocks.insert(hash, Block::Proven(block.clone()));
        self.proven.push_back(hash);
        if self.proven.len() > BLOCKS_MAX
            && let Some(oldest) = self.proven.pop_front()
        {
            self.blocks.remove(&oldest);
        }
        block
    }

    /// Notes that this replica attested a block, and forgets its oldest attestation if it has too many.
    fn remember(&mut self, hash: Digest, replica: ReplicaId) {
        let words = self.vouched.entry(replica).or_default();
        words.push_back(hash);
        if words.len() <= BLOCKS_MAX {
            return;
        }
        let Some(oldest) = words.pop_front() else { return };
        if let Some(Block::Gathering(signers)) = self.blocks.get_mut(&oldest)
            && signers.forget(replica)
        {
            self.blocks.remove(&oldest);
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.blocks.len()
    }
}
