//! Counts the replicas that attest each block, until f+1 do.

use crate::common::epoch_chain::MemberKeys;
use crate::common::message::{Attestation, BlockHeader};
use crate::common::types::ReplicaId;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::mistake;
use conclave_crypto::signature::{Signature, SignatureError, Signed};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The most blocks that are remembered for each replica that attests them, and the most proven blocks in all. A correct
/// replica needs at most one per outstanding request, and one more where a request was ordered twice.
pub(super) const BLOCKS_MAX: usize = 2 * crate::common::message::REQUEST_WINDOW as usize;

/// A block that f+1 replicas attested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenBlock {
    /// Its header.
    pub header: BlockHeader,
    /// Exactly f+1 attestations, in id order.
    pub attestations: Vec<(ReplicaId, Signature)>,
}

enum Block {
    Gathering { vouchers: BTreeMap<ReplicaId, Signature> },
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
    /// Counts a replica's attestation of this header, whose hash is `hash`. Returns the block once f+1 replicas have
    /// attested it, and at every later call. Where answers are `signed`, a signature is checked only if it can still
    /// matter: once per block and replica, and never for a proven block.
    pub(super) fn count_attestation(
        &mut self,
        hash: Digest,
        header: &BlockHeader,
        replica: ReplicaId,
        signature: Signature,
        members: &MemberKeys,
        signed: bool,
    ) -> Result<Option<Arc<ProvenBlock>>, SignatureError> {
        match self.blocks.get(&hash) {
            Some(Block::Proven(block)) => return Ok(Some(block.clone())),
            Some(Block::Gathering { vouchers }) if vouchers.contains_key(&replica) => {
                return Ok(None);
            }
            Some(Block::Gathering { .. }) | None => {}
        }
        let key = members.key(replica).ok_or(SignatureError)?;
        // Without signatures, the connection on which the answer came identifies the replica.
        if signed {
            let value =
                Attestation { epoch: header.epoch, height: header.height, header: hash, replica };
            verify_attestation(&Signed { value, signature }, key, &header.cluster)?;
        }
        self.remember(hash, replica);
        let block = self
            .blocks
            .entry(hash)
            .or_insert_with(|| Block::Gathering { vouchers: BTreeMap::new() });
        let Block::Gathering { vouchers } = block else { return Ok(None) };
        vouchers.insert(replica, signature);
        if vouchers.len() < attestations_needed(members) {
            return Ok(None);
        }
        let attestations = std::mem::take(vouchers).into_iter().collect();
        let proven = Arc::new(ProvenBlock { header: header.clone(), attestations });
        *block = Block::Proven(proven.clone());
        self.proven.push_back(hash);
        if self.proven.len() > BLOCKS_MAX
            && let Some(oldest) = self.proven.pop_front()
        {
            self.blocks.remove(&oldest);
        }
        Ok(Some(proven))
    }

    /// Notes that this replica attested a block, and forgets its oldest attestation if it has too many.
    fn remember(&mut self, hash: Digest, replica: ReplicaId) {
        let words = self.vouched.entry(replica).or_default();
        words.push_back(hash);
        if words.len() <= BLOCKS_MAX {
            return;
        }
        let Some(oldest) = words.pop_front() else { return };
        if let Some(Block::Gathering { vouchers }) = self.blocks.get_mut(&oldest) {
            vouchers.remove(&replica);
            if vouchers.is_empty() {
                self.blocks.remove(&oldest);
            }
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.blocks.len()
    }
}

/// Checks that the replica with this key signed the attestation.
fn verify_attestation(
    attestation: &Signed<Attestation>,
    key: &VerifyingKey,
    cluster: &Digest,
) -> Result<(), SignatureError> {
    let verified = attestation.verify(key, cluster);
    if mistake!("client-ignores-signatures") { Ok(()) } else { verified }
}

/// How many attestations prove a block: f+1, so that a correct replica made one of them.
fn attestations_needed(members: &MemberKeys) -> usize {
    members.sizes().f_plus_one() - usize::from(mistake!("client-believes-f"))
}
