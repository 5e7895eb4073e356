//! Decides whether a block's header is true. Nothing else makes a [`ProvenHeader`].
//!
//! [`EpochChain::signers`] first checks that the header fits the proven changes of members, and returns an empty tally
//! of [`Signers`]. The tally proves the header in one of three ways:
//!
//! | by | needs | convinces |
//! |---|---|---|
//! | attestations | signatures of f+1 members of the block's epoch | whoever trusts those members |
//! | a certificate | CHECKPOINTs of a quorum of those members | the same, and also of the state after the block |
//! | confirmations | the word of f+1 of the newest voters, on their connections | only the client that heard them |
//!
//! A client with [own replicas](crate::own_voters) also needs the word of one of them beside attestations and confirmations.
//!
//! A proven header in turn proves its ancestors, by the hashes in their children or by the anchors in its state.
//!
//! Former members keep their keys, and f+1 of a small set may be fewer than f+1 of today's voters. The proven changes
//! confine what they can forge to the heights and times of their own epochs. Only confirmations, or a header of the
//! present members above, rule that out too.

#[cfg(test)]
mod tests;

use crate::epoch_chain::{ChainError, EpochChain, EpochLink, MemberKeys};
use crate::message::{Attestation, BlockHeader, CheckpointCertificate};
use crate::types::{Epoch, ReplicaId};
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_crypto::signature::{Signature, Signed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The header of a block that a correct replica executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvenHeader {
    header: BlockHeader,
    hash: Digest,
    state_root: Option<Digest>,
}

/// The tally of the replicas that vouch for one header.
///
/// Memory: the header, at most f+1 signatures beside those of own replicas, and an id for each voter.
#[derive(Clone, Debug)]
pub struct Signers {
    header: BlockHeader,
    hash: Digest,
    /// The members of the header's epoch.
    members: Arc<MemberKeys>,
    /// The newest proven members.
    voters: Arc<MemberKeys>,
    /// The proven state root after the block, if the block changed the members.
    end_root: Option<Digest>,
    attestations: BTreeMap<ReplicaId, Signature>,
    confirmations: BTreeSet<ReplicaId>,
}

/// Why attestations do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AttestationError {
    /// Their number is not f+1.
    #[error("there are {found} attestations where exactly {expected} are required")]
    Count {
        /// f+1 of the members.
        expected: usize,
        /// The number of attestations.
        found: usize,
    },
    /// Two are of one replica, or they are out of order.
    #[error("the attestations are not of distinct replicas in id order")]
    Order,
    /// A replica that attests the block is not a member.
    #[error("replica {0} attests the block but is not a member of its epoch")]
    Stranger(ReplicaId),
    /// A signature that does not verify.
    #[error("the attestation of replica {0} does not verify")]
    Signature(ReplicaId),
}

impl EpochChain {
    /// Begins the tally of a header.
    ///
    /// # Errors
    /// If the header cannot be true, whoever signs it. [`ChainError::UnknownMembers`] may also mean that this chain
    /// lacks a change.
    pub fn signers(&self, header: &BlockHeader) -> Result<Signers, ChainError> {
        if header.cluster != self.cluster() {
            return Err(ChainError::Cluster);
        }
        #[expect(clippy::disallowed_methods, reason = "this is the place that judges headers")]
        let members = Arc::clone(self.members_of(header.epoch));
        let (began, ended) = self.changes_around(header.epoch);
        // A replica that does not lie is right about every block, even about one that follows a restored backup.
        let ended = if members.faults().replicas_may_lie() {
            lies_between(began, header, ended)?;
            self.names_members(header, &members, ended)?;
            ended.filter(|end| end.header == *header)
        } else {
            None
        };
        Ok(Signers {
            header: header.clone(),
            hash: header.hash(),
            members,
            voters: Arc::clone(self.members()),
            end_root: ended.map(|end| end.certificate.checkpoint.state_root),
            attestations: BTreeMap::new(),
            confirmations: BTreeSet::new(),
        })
    }

    /// Checks that the header names the members of its epoch. A header names the members after its block, so the last
    /// one of an epoch may name others, unless it is proven that they stayed.
    fn names_members(
        &self,
        header: &BlockHeader,
        members: &MemberKeys,
        ended: Option<&EpochLink>,
    ) -> Result<(), ChainError> {
        let is_last = header.next_epoch != header.epoch;
        if is_last && header.next_epoch != header.epoch.next() {
            return Err(ChainError::UnknownMembers(header.epoch));
        }
        let may_change = is_last
            && (header.epoch >= self.newest()
                || ended.is_some_and(|end| end.header.epoch == header.epoch));
        if may_change || header.membership == members.digest() {
            return Ok(());
        }
        Err(ChainError::UnknownMembers(header.epoch))
    }
}

impl Signers {
    /// The header that is tallied. It is not proven yet.
    #[must_use]
    pub fn header(&self) -> &BlockHeader {
        &self.header
    }

    /// The members of the header's epoch, as far as is known.
    #[must_use]
    pub fn members(&self) -> &Arc<MemberKeys> {
        &self.members
    }

    /// The proven header, with its state root, if exactly a quorum of the members signed this certificate of it. Where
    /// replicas do not lie, a certificate has no signatures.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn certified_by(
        &self,
        certificate: &CheckpointCertificate,
    ) -> Result<ProvenHeader, ChainError> {
        let checkpoint = &certificate.checkpoint;
        if !checkpoint.is_of(&self.header) {
            return Err(ChainError::Header(checkpoint.height));
        }
        let is_other_root = self.end_root.is_some_and(|root| root != checkpoint.state_root);
        if is_other_root && !mistake!("end-with-another-root") {
            return Err(ChainError::OtherEnd(self.header.epoch));
        }
        if !mistake!("target-from-a-claim") {
            self.members.verify_certificate(certificate, &self.header.cluster)?;
        }
        Ok(ProvenHeader { state_root: Some(checkpoint.state_root), ..self.proven() })
    }

    /// The proven header, if these are the attestations of exactly f+1 members, in id order.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn attested_by(
        &self,
        attestations: &[(ReplicaId, Signature)],
    ) -> Result<ProvenHeader, AttestationError> {
        let (expected, found) = (self.members.sizes().f_plus_one(), attestations.len());
        let skips_count =
            mistake!("receipt-with-f-attestations") && found == self.members.sizes().f();
        if found != expected && !skips_count {
            return Err(AttestationError::Count { expected, found });
        }
        if attestations.windows(2).any(|pair| pair[0].0 >= pair[1].0) {
            return Err(AttestationError::Order);
        }
        attestations
            .iter()
            .try_for_each(|(replica, signature)| self.verify(*replica, signature))?;
        Ok(self.proven())
    }

    /// Counts a member's attestation. It is not checked if it cannot matter any more.
    ///
    /// # Errors
    /// If the replica is not a member, or its signature does not verify. Nothing is counted then.
    pub fn attest(
        &mut self,
        replica: ReplicaId,
        signature: Signature,
    ) -> Result<(), AttestationError> {
        if self.wants_attestation(replica)
            && !self.attestations.contains_key(&replica)
            && !mistake!("client-ignores-signatures")
        {
            self.verify(replica, &signature)?;
        }
        self.attest_unchecked(replica, signature);
        Ok(())
    }

    /// Counts the attestation of a member that its connection identifies, by the key that it had in the block's epoch.
    pub fn attest_unchecked(&mut self, replica: ReplicaId, signature: Signature) {
        if self.wants_attestation(replica) && self.members.key(replica).is_some() {
            self.attestations.entry(replica).or_insert(signature);
        }
    }

    /// The proven header, once f+1 members have attested it.
    #[must_use]
    pub fn attested(&self) -> Option<ProvenHeader> {
        (self.is_attested() && self.has_own_word()).then(|| self.proven())
    }

    /// Exactly f+1 attestations in id order, or none while there are fewer. Those of own replicas are preferred.
    #[must_use]
    pub fn attestations(&self) -> Vec<(ReplicaId, Signature)> {
        let all = self.attestations.iter().map(|(replica, signature)| (*replica, *signature));
        let mut chosen = Vec::from_iter(all.filter(|_| self.is_attested()));
        chosen.sort_by_key(|(replica, _)| !self.members.own().contains(*replica));
        chosen.truncate(self.members.sizes().f_plus_one());
        chosen.sort_by_key(|(replica, _)| *replica);
        chosen
    }

    /// Counts the word of a replica that its connection identifies by its newest key, if it is a voter.
    pub fn confirm(&mut self, replica: ReplicaId) {
        if self.voters.key(replica).is_some() {
            self.confirmations.insert(replica);
        }
    }

    /// The proven header, once f+1 of the newest voters have confirmed it.
    pub fn confirmed(&self) -> Option<ProvenHeader> {
        (self.has_enough_confirmations() && self.has_own_word()).then(|| self.proven())
    }

    /// Whether f+1 of the newest voters have confirmed the header, own replicas or not.
    pub fn has_enough_confirmations(&self) -> bool {
        self.confirmations.len() >= self.voters.sizes().f_plus_one()
    }

    /// Whether one of the client's own replicas has confirmed the header, if the client demands that.
    pub fn has_own_word(&self) -> bool {
        self.voters.own().are_met_by(self.confirmations.iter().copied())
            || mistake!("result-without-own-replica")
    }

    /// Whether this replica's connection, which has its newest key, identifies it as a member of the block's epoch.
    pub fn has_kept_key(&self, replica: ReplicaId) -> bool {
        let (then, now) = (self.members.key(replica), self.voters.key(replica));
        then.is_some() && (now.is_none() || now == then)
    }

    /// Whether enough members of the block's epoch have attested it or still vote with the same key.
    pub fn can_be_attested(&self) -> bool {
        let can_attest = |id: &ReplicaId| {
            self.attestations.contains_key(id) || self.voters.key(*id) == self.members.key(*id)
        };
        let ids = self.members.members().iter().map(|member| member.id);
        ids.filter(can_attest).count() >= self.members.sizes().f_plus_one()
    }

    /// The hash of the header.
    pub fn hash(&self) -> Digest {
        self.hash
    }

    /// Whether anything of this replica is counted.
    pub fn counts(&self, replica: ReplicaId) -> bool {
        self.attestations.contains_key(&replica) || self.confirmations.contains(&replica)
    }

    /// Drops what this replica said, and returns whether the tally is empty.
    pub fn forget(&mut self, replica: ReplicaId) -> bool {
        self.attestations.remove(&replica);
        self.confirmations.remove(&replica);
        self.attestations.is_empty() && self.confirmations.is_empty()
    }

    /// Takes over from an earlier tally of the same header what still counts, although members may have changed since.
    pub fn take_over(&mut self, earlier: Self) {
        assert_eq!(self.hash, earlier.hash, "both tallies are of one header");
        if self.members.digest() == earlier.members.digest() {
            self.attestations = earlier.attestations;
        }
        if self.voters.digest() == earlier.voters.digest() {
            self.confirmations = earlier.confirmations;
        }
    }

    /// f+1 attestations include that of a correct replica.
    fn is_attested(&self) -> bool {
        let needed = self.members.sizes().f_plus_one();
        if mistake!("client-believes-f") {
            return self.attestations.len() + 1 >= needed;
        }
        self.attestations.len() >= needed
    }

    fn wants_attestation(&self, replica: ReplicaId) -> bool {
        !self.is_attested() || self.members.own().contains(replica)
    }

    /// Checks a member's attestation of the header.
    pub(crate) fn verify(
        &self,
        replica: ReplicaId,
        signature: &Signature,
    ) -> Result<(), AttestationError> {
        let key = self.members.key(replica).ok_or(AttestationError::Stranger(replica))?;
        let BlockHeader { cluster, epoch, height, .. } = &self.header;
        let value = Attestation { epoch: *epoch, height: *height, header: self.hash, replica };
        let signed = Signed { value, signature: *signature };
        signed.verify(key, cluster).map_err(|_| AttestationError::Signature(replica))
    }

    fn proven(&self) -> ProvenHeader {
        ProvenHeader { header: self.header.clone(), hash: self.hash, state_root: None }
    }
}

impl ProvenHeader {
    /// The header.
    #[must_use]
    pub fn header(&self) -> &BlockHeader {
        &self.header
    }

    /// Its hash.
    #[must_use]
    pub fn hash(&self) -> Digest {
        self.hash
    }

    /// The root of the state after its block, if a certificate proved the header.
    #[must_use]
    pub fn state_root(&self) -> Option<Digest> {
        self.state_root
    }

    /// Proves the first of these headers, which lead without a gap, the lowest first, to the parent of this one. With
    /// no headers, that is this one.
    ///
    /// # Errors
    /// [`ChainError::Parent`] at the highest block whose parent is wrong.
    pub fn ancestor(&self, below: &[BlockHeader]) -> Result<Self, ChainError> {
        below.iter().rev().try_fold(self.clone(), |child, parent| child.parent(parent))
    }

    /// Proves the header with this hash, which is this one's own or is proven to be an anchor in the state after it.
    pub fn anchored(&self, header: &BlockHeader, hash: Digest) -> Option<Self> {
        // Former members could certify a state with any anchor, so the header must also lie in this one's past.
        let is_earlier = header.cluster == self.header.cluster
            && header.height < self.header.height
            && header.next_epoch <= self.header.epoch
            && header.timestamp <= self.header.timestamp;
        let has_hash = header.hash() == hash || mistake!("header-beside-its-anchor");
        (has_hash && (is_earlier || hash == self.hash)).then(|| Self {
            header: header.clone(),
            hash,
            state_root: None,
        })
    }

    /// Former members could sign a header whose parent's hash is that of a header dated today. So the hash is not all
    /// that is compared.
    fn parent(&self, parent: &BlockHeader) -> Result<Self, ChainError> {
        let (child, hash) = (&self.header, parent.hash());
        let is_parent = (hash == child.parent || mistake!("parent-hash-not-compared"))
            && parent.cluster == child.cluster
            && parent.height.0.checked_add(1) == Some(child.height.0)
            && parent.epoch <= parent.next_epoch
            && parent.next_epoch == child.epoch
            && parent.timestamp <= child.timestamp;
        if !is_parent {
            return Err(ChainError::Parent(child.height));
        }
        Ok(Self { header: parent.clone(), hash, state_root: None })
    }
}

/// Checks that the header comes after the change that brought its members, and not after the one that replaced them.
fn lies_between(
    began: Option<&EpochLink>,
    header: &BlockHeader,
    ended: Option<&EpochLink>,
) -> Result<(), ChainError> {
    let is_before = |lower: &BlockHeader, higher: &BlockHeader| {
        (lower.height < higher.height || mistake!("header-at-any-height"))
            && (lower.timestamp <= higher.timestamp || mistake!("header-of-any-time"))
    };
    let outside = || ChainError::OutsideEpoch { height: header.height, epoch: header.epoch };
    if began.is_some_and(|change| !is_before(&change.header, header)) {
        return Err(outside());
    }
    let Some(end) = ended.map(|change| &change.header).filter(|end| *end != header) else {
        return Ok(());
    };
    if ends(header, end.epoch) && !mistake!("end-with-another-header") {
        return Err(ChainError::OtherEnd(end.epoch));
    }
    if is_before(header, end) { Ok(()) } else { Err(outside()) }
}

/// Whether the header claims to be the last one of this epoch.
fn ends(header: &BlockHeader, epoch: Epoch) -> bool {
    header.epoch == epoch && header.next_epoch != epoch
}
