//! Proves the members of any epoch from the members of genesis.
//!
//! An epoch ends with a block whose header names the members of the next epoch, and with a quorum of the old members'
//! CHECKPOINTs at that block. A verifier that knows the members of genesis follows these ends one by one and so learns
//! the members of the newest epoch. Only ends that change the members are needed as links: while the members stay the
//! same, the same quorum proves any later epoch too.
//!
//! An end is accepted only if it follows from what is known already: its header is of the newest proven epoch or a
//! later one, and exactly a quorum of the members known for that epoch certifies it. Where the members change, the
//! digest in the header covers the previous members too ([`membership_change_digest`]). So no change can be left out,
//! even if enough signers remained members.

use super::own_voters::OwnVoters;
use crate::membership::{Genesis, Member, Membership, membership_change_digest};
use crate::message::{BlockHeader, CheckpointCertificate, CheckpointVote, EpochEnd};
use crate::quorum::{Faults, Quorums};
use crate::types::{Epoch, ReplicaId, Sequence};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::keys::{PublicKey, VerifyingKey};
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// No ledger grows beyond this height. A higher checkpoint, which only a quorum of liars signs, would move a replica's
/// window to where sequence numbers end.
const HEIGHT_MAX: u64 = 1 << 62;

/// Why a header, an epoch's end or a certificate proves nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// A member's key cannot verify anything.
    #[error("the key of replica {0} is not a usable ed25519 key")]
    Key(ReplicaId),
    /// There are no members, or they are not in id order.
    #[error("the members are not a list of distinct replicas in id order")]
    Members,
    /// The header is of another cluster.
    #[error("the header belongs to another cluster")]
    Cluster,
    /// The certificate is about another block than the header, or about a height that no block has.
    #[error("the certificate of height {0} does not certify this header")]
    Header(Sequence),
    /// Too few or too many signers.
    #[error("the certificate has {found} signatures where exactly {expected} are required")]
    Signers {
        /// A quorum of the members.
        expected: usize,
        /// The number of signatures in the certificate.
        found: usize,
    },
    /// The signers are not in id order, or one of them appears twice.
    #[error("the certificate's signers are not distinct and in id order")]
    Order,
    /// A signer that is no member.
    #[error("replica {0} signed the certificate but was not a member of its epoch")]
    Stranger(ReplicaId),
    /// A signature that does not verify.
    #[error("the signature of replica {0} on the certificate does not verify")]
    Signature(ReplicaId),
    /// Epochs that do not follow each other.
    #[error("the end of epoch {found} does not follow on epoch {known}")]
    Epoch {
        /// The newest known epoch.
        known: Epoch,
        /// The epoch of the header.
        found: Epoch,
    },
    /// The header ends no epoch.
    #[error("the header of epoch {0} does not end it")]
    NoEnd(Epoch),
    /// The next members are not those that the header names.
    #[error("the next members are not those that the last header of epoch {0} names")]
    Next(Epoch),
    /// The header names members that are not proven for its epoch.
    #[error("the header names other members than are proven for epoch {0}")]
    UnknownMembers(Epoch),
    /// The header's height or time does not lie between the changes of members around its epoch.
    #[error(
        "block {height} claims a height or time at which the members of epoch {epoch} did not vote"
    )]
    OutsideEpoch {
        /// The header's height.
        height: Sequence,
        /// The header's epoch.
        epoch: Epoch,
    },
    /// The header or the state differs from the proven end of its epoch.
    #[error("epoch {0} is proven to have ended with another block or state")]
    OtherEnd(Epoch),
    /// A header is not the parent of the one above it.
    #[error("the header below block {0} is not its parent")]
    Parent(Sequence),
}

/// The members of an epoch with their keys decompressed, and the faults that the cluster tolerates of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberKeys {
    members: Vec<Member>,
    digest: Digest,
    keys: BTreeMap<ReplicaId, VerifyingKey>,
    faults: Faults,
    own: OwnVoters,
}

impl MemberKeys {
    /// Checks and decompresses the keys of these members.
    ///
    /// # Errors
    /// If a key is unusable, there are no members, or they are not in id order.
    pub fn new(members: Vec<Member>, faults: Faults) -> Result<Self, ChainError> {
        Self::reusing(&BTreeMap::new(), members, faults)
    }

    /// As [`Self::new`], but decompresses only the keys that are not among these.
    fn reusing(
        known: &BTreeMap<ReplicaId, VerifyingKey>,
        members: Vec<Member>,
        faults: Faults,
    ) -> Result<Self, ChainError> {
        if members.is_empty() || members.windows(2).any(|pair| pair[0].id >= pair[1].id) {
            return Err(ChainError::Members);
        }
        let mut keys = BTreeMap::new();
        for member in &members {
            let key = match known.get(&member.id).filter(|it| it.public() == member.key) {
                Some(key) => *key,
                None => {
                    VerifyingKey::try_from(&member.key).map_err(|_| ChainError::Key(member.id))?
                }
            };
            keys.insert(member.id, key);
        }
        let digest = members_digest(&members);
        Ok(Self { members, digest, keys, faults, own: OwnVoters::default() })
    }

    /// The members in id order.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The faults that the cluster tolerates of these members.
    #[must_use]
    pub fn faults(&self) -> Faults {
        self.faults
    }

    /// The digest of these members in block headers: [`Membership::digest`], or after a change
    /// [`membership_change_digest`].
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The key of a member.
    #[must_use]
    pub fn key(&self, id: ReplicaId) -> Option<&VerifyingKey> {
        self.keys.get(&id)
    }

    /// Whether this replica is a member, with this key.
    #[must_use]
    pub fn contains(&self, replica: &Member) -> bool {
        self.members.iter().any(|member| (member.id, member.key) == (replica.id, replica.key))
    }

    /// Those of them whose word the client demands; see [`EpochChain::with_own_replicas`].
    #[must_use]
    pub fn own(&self) -> &OwnVoters {
        &self.own
    }

    /// The sizes of their quorums.
    #[must_use]
    pub fn sizes(&self) -> Quorums {
        self.faults.of(self.members.len())
    }

    /// Checks that exactly a quorum of these members signed this certificate, in id order. Where replicas do not lie, a
    /// certificate has no signatures.
    ///
    /// # Errors
    /// As [`CheckpointCertificate::verify`].
    pub fn verify_certificate(
        &self,
        certificate: &CheckpointCertificate,
        cluster: &Digest,
    ) -> Result<(), ChainError> {
        certificate.verify(self.sizes().checkpoint_signatures(), &self.keys, cluster)
    }
}

impl CheckpointCertificate {
    /// Checks that exactly `expected` members signed the checkpoint (OSDI'99 §4.3). `keys` are the keys of all members;
    /// the caller must make sure that they are those of the checkpoint's epoch.
    ///
    /// # Errors
    /// The first check that fails, as a [`ChainError`]. Costs at most `expected` signature checks, and none unless the
    /// signers are distinct members in id order.
    pub fn verify(
        &self,
        expected: usize,
        keys: &BTreeMap<ReplicaId, VerifyingKey>,
        cluster: &Digest,
    ) -> Result<(), ChainError> {
        if self.checkpoint.height.0 > HEIGHT_MAX {
            return Err(ChainError::Header(self.checkpoint.height));
        }
        let found = self.signatures.len();
        if expected != found {
            return Err(ChainError::Signers { expected, found });
        }
        if self.signatures.windows(2).any(|pair| pair[0].0 >= pair[1].0) {
            return Err(ChainError::Order);
        }
        if let Some((stranger, _)) = self.signatures.iter().find(|(id, _)| !keys.contains_key(id)) {
            return Err(ChainError::Stranger(*stranger));
        }
        for (replica, signature) in &self.signatures {
            let key = keys.get(replica).ok_or(ChainError::Stranger(*replica))?;
            let value = CheckpointVote { checkpoint: self.checkpoint.clone(), replica: *replica };
            Signed { value, signature: *signature }
                .verify(key, cluster)
                .map_err(|_| ChainError::Signature(*replica))?;
        }
        Ok(())
    }
}

/// The digest of these members, as [`Membership::digest`] computes it.
fn members_digest(members: &[Member]) -> Digest {
    digest("membership", &[&crate::wire::encode(members)])
}

/// One change of members. The certificate covers everything in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EpochLink {
    /// The last block of the epoch.
    pub header: BlockHeader,
    /// A quorum of the epoch's CHECKPOINTs at that block.
    pub certificate: CheckpointCertificate,
    /// The members that start after it.
    pub members: Vec<Member>,
}

impl From<&EpochEnd> for EpochLink {
    fn from(end: &EpochEnd) -> Self {
        Self {
            header: end.header.clone(),
            certificate: end.certificate.clone(),
            members: end.next.members.clone(),
        }
    }
}

/// The members of each epoch, as far as they are proven.
///
/// Memory: one entry per change of members, and only a quorum can change the members. Clones share these entries.
#[derive(Clone, Debug)]
pub struct EpochChain {
    cluster: Digest,
    /// The first epoch of each set of members, in order. The first entry holds the members of genesis, from epoch 0 on.
    spans: Arc<Vec<(Epoch, Arc<MemberKeys>)>>,
    links: Arc<Vec<EpochLink>>,
    newest: Epoch,
    own_replicas: Vec<PublicKey>,
}

impl EpochChain {
    /// Starts at genesis.
    ///
    /// # Errors
    /// When a key of genesis is unusable.
    pub fn new(genesis: &Genesis) -> Result<Self, ChainError> {
        Self::of_members(genesis.cluster(), &genesis.membership, genesis.faults())
    }

    /// Starts at the members of epoch 0 of this cluster.
    ///
    /// # Errors
    /// When a key is unusable.
    pub fn of_members(
        cluster: Digest,
        membership: &Membership,
        faults: Faults,
    ) -> Result<Self, ChainError> {
        let keys = Arc::new(MemberKeys::new(membership.members.clone(), faults)?);
        Ok(Self::of_keys(cluster, keys))
    }

    /// Starts at the members of epoch 0 that have these keys.
    pub fn of_keys(cluster: Digest, keys: Arc<MemberKeys>) -> Self {
        let (spans, links, own_replicas) =
            (Arc::new(vec![(Epoch(0), keys)]), Arc::default(), Vec::new());
        Self { cluster, spans, links, newest: Epoch(0), own_replicas }
    }

    /// The chain of a client that accepts a result only if a voter with one of these keys agrees. Every tally takes that demand
    /// from the [members](MemberKeys::own) that it counts.
    #[must_use]
    pub fn with_own_replicas(mut self, keys: Vec<PublicKey>) -> Self {
        if keys == self.own_replicas {
            return self;
        }
        for (_, members) in Arc::make_mut(&mut self.spans) {
            let own = OwnVoters::among(members.members(), &keys);
            Arc::make_mut(members).own = own;
        }
        Self { own_replicas: keys, ..self }
    }

    /// The keys of [`Self::with_own_replicas`].
    #[must_use]
    pub fn own_replicas(&self) -> &[PublicKey] {
        &self.own_replicas
    }

    /// The cluster id.
    #[must_use]
    pub fn cluster(&self) -> Digest {
        self.cluster
    }

    /// The newest proven epoch.
    #[must_use]
    pub fn newest(&self) -> Epoch {
        self.newest
    }

    /// The members of the newest proven epoch.
    #[must_use]
    pub fn members(&self) -> &Arc<MemberKeys> {
        &self.spans.last().expect("the span of genesis is never removed").1
    }

    /// The members of this epoch as far as is known: those of the last proven change before it. Their signatures alone
    /// prove no header; see [`Self::signers`].
    #[must_use]
    pub fn members_of(&self, epoch: Epoch) -> &Arc<MemberKeys> {
        let after = self.spans.partition_point(|(from, _)| *from <= epoch);
        &self.spans[after.saturating_sub(1)].1
    }

    /// The changes of members before this epoch, which a receipt of this epoch needs.
    #[must_use]
    pub fn links_before(&self, epoch: Epoch) -> &[EpochLink] {
        let after = self.links.partition_point(|link| link.header.epoch < epoch);
        &self.links[..after]
    }

    /// The changes that brought the members of this epoch and that replaced them, as far as they are proven.
    pub(super) fn changes_around(&self, epoch: Epoch) -> (Option<&EpochLink>, Option<&EpochLink>) {
        let before = self.links_before(epoch);
        (before.last(), self.links.get(before.len()))
    }

    /// Takes the end of an epoch, and returns whether the members changed. An end that is known already changes
    /// nothing.
    ///
    /// # Errors
    /// [`ChainError`] when the end does not follow from what is known. The chain is unchanged then.
    pub fn extend(&mut self, link: EpochLink) -> Result<bool, ChainError> {
        self.extend_if(link, |chain, link| {
            chain.signers(&link.header)?.certified_by(&link.certificate).map(drop)
        })
    }

    /// As [`Self::extend`], but checks no signature. The caller must know that it has accepted this very link before.
    ///
    /// # Errors
    /// As [`Self::extend`].
    pub fn extend_unchecked(&mut self, link: EpochLink) -> Result<bool, ChainError> {
        self.extend_if(link, |_, _| Ok(()))
    }

    fn extend_if(
        &mut self,
        link: EpochLink,
        is_certified: impl FnOnce(&Self, &EpochLink) -> Result<(), ChainError>,
    ) -> Result<bool, ChainError> {
        let EpochLink { header, certificate, members } = &link;
        if header.epoch < self.newest {
            return Ok(false);
        }
        if header.cluster != self.cluster {
            return Err(ChainError::Cluster);
        }
        if header.next_epoch != header.epoch.next() || header.next_epoch == header.epoch {
            return Err(ChainError::NoEnd(header.epoch));
        }
        if !certificate.checkpoint.is_of(header) {
            return Err(ChainError::Header(certificate.checkpoint.height));
        }
        let known = self.members();
        let stay = members == known.members();
        let digest =
            if stay { known.digest } else { membership_change_digest(&known.digest, members) };
        if digest != header.membership && !mistake!("members-of-a-link-unchecked") {
            return Err(ChainError::Next(header.epoch));
        }
        is_certified(self, &link)?;
        if stay {
            self.newest = header.next_epoch;
            return Ok(false);
        }
        let next = MemberKeys::reusing(&known.keys, members.clone(), known.faults)?;
        let own = OwnVoters::among(members, &self.own_replicas);
        let next = Arc::new(MemberKeys { digest, own, ..next });
        self.newest = header.next_epoch;
        Arc::make_mut(&mut self.spans).push((header.next_epoch, next));
        Arc::make_mut(&mut self.links).push(link);
        Ok(true)
    }
}
