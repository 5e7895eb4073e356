//! Votes and the certificates that quorums sign, and how to check them without an engine.
//!
//! A certificate keeps the individual signatures, so that anybody who has the members' keys can check it years later.
//! Certificates list their signers in id order, each once, and hold exactly as many as are needed: two certificates
//! about one fact differ in their signers only.
//!
//! The signed body of a proposal and of the votes of both phases is a [`Statement`] without its epoch, which
//! stands before it in the signed bytes:
//!
//! | bytes | content                         |
//! |-------|---------------------------------|
//! | 8     | view or round, least significant first   |
//! | 8     | sequence, least significant first |
//! | 32    | the batch's digest, or zeros for nil |

use super::checked_votes::CheckedVotes;
use crate::epoch_chain::ChainError;
use crate::membership::Membership;
use crate::message::CheckpointCertificate;
use crate::types::{Epoch, ReplicaId, Sequence, View};
use crate::{kind, wire};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::{SecretKey, VerifyingKey};
use conclave_crypto::mistake;
use conclave_crypto::signature::{Signature, signing_bytes};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The content of a vote: this batch, in this slot, in this view of this epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Statement {
    /// The epoch whose members vote.
    pub epoch: Epoch,
    /// The view or round; votes never cross them.
    pub view: View,
    /// The slot.
    pub sequence: Sequence,
    /// The batch's digest, or [`Self::NIL`].
    pub digest: Digest,
}

impl Statement {
    /// The digest of a vote for no batch. It is not that of [`Batch::null`](crate::message::Batch::null), and no
    /// certificate names it.
    pub const NIL: Digest = Digest::ZERO;

    /// Whether the vote is for no batch.
    #[must_use]
    pub fn is_nil(&self) -> bool {
        self.digest == Self::NIL
    }

    /// The signed body.
    #[must_use]
    pub fn body(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(48);
        body.extend_from_slice(&self.view.0.to_le_bytes());
        body.extend_from_slice(&self.sequence.0.to_le_bytes());
        body.extend_from_slice(self.digest.as_bytes());
        body
    }

    /// The bytes that a signature of this kind covers.
    #[must_use]
    pub fn covered(&self, cluster: &Digest, kind: u8) -> Vec<u8> {
        signing_bytes(cluster, self.epoch.0, kind, &self.body())
    }
}

/// A signed statement. Its context tells which replica signed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The batch, slot, view and epoch of the vote.
    pub statement: Statement,
    /// The signature over the statement, as a proposal or as a vote of the first or second phase.
    pub signature: Signature,
}

impl Vote {
    /// Signs a statement as a vote of this kind. The caller makes sure that it signs no second one for the same slot.
    pub fn sign(statement: Statement, kind: u8, key: &SecretKey, cluster: &Digest) -> Self {
        Self { statement, signature: key.sign(&statement.covered(cluster, kind)) }
    }
}

/// Why a certificate proves nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// The bytes are not the encoding of a certificate.
    #[error("the certificate is malformed")]
    Malformed,
    /// The certificate is about another slot, batch or epoch.
    #[error("the certificate is about something else")]
    Subject,
    /// Not exactly a quorum of distinct members in id order.
    #[error("the certificate's signers are not a quorum of members in id order")]
    Signers,
    /// A member's key is unusable.
    #[error("the key of member {0} is unusable")]
    Key(ReplicaId),
    /// A signature does not verify.
    #[error("the signature of member {0} does not verify")]
    Signature(ReplicaId),
}

/// The members' keys, decompressed.
pub type Keys = BTreeMap<ReplicaId, VerifyingKey>;

/// Decompresses the members' keys.
///
/// # Errors
/// [`CertificateError::Key`] names the first member whose key is unusable.
pub fn keys_of(membership: &Membership) -> Result<Keys, CertificateError> {
    membership
        .members
        .iter()
        .map(|member| match VerifyingKey::try_from(&member.key) {
            Ok(key) => Ok((member.id, key)),
            Err(_) => Err(CertificateError::Key(member.id)),
        })
        .collect()
}

/// Checks that exactly so many distinct members sign, in id order.
pub(crate) fn check_signers(
    signatures: &[(ReplicaId, Signature)],
    count: usize,
    keys: &Keys,
) -> Result<(), CertificateError> {
    let ordered = signatures.windows(2).all(|pair| {
        pair[0].0 < pair[1].0 || (pair[0].0 == pair[1].0 && mistake!("signer-counted-twice"))
    });
    let members = signatures.iter().all(|(id, _)| keys.contains_key(id));
    if signatures.len() == count && ordered && members {
        Ok(())
    } else {
        Err(CertificateError::Signers)
    }
}

/// CHECKPOINTs that make a checkpoint stable: a quorum.
pub fn checkpoints_needed(membership: &Membership) -> usize {
    if mistake!("checkpoint-quorum-too-small") {
        return membership.sizes().f_plus_one();
    }
    membership.sizes().quorum()
}

/// A batch is decided: a quorum of COMMITs of one view (OSDI'99 §4.2), or of precommits of one round.
///
/// Shape: statement 56 bytes, then 66 for each COMMIT behind a u64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitCertificate {
    /// The batch that committed, with its slot, view and epoch.
    pub statement: Statement,
    /// Exactly a quorum of COMMITs in id order.
    pub commits: Vec<(ReplicaId, Signature)>,
}

impl CommitCertificate {
    /// Checks the signers against the members, then every signature.
    ///
    /// # Errors
    /// [`CertificateError`].
    pub fn verify(
        &self,
        cluster: &Digest,
        membership: &Membership,
        keys: &Keys,
    ) -> Result<(), CertificateError> {
        verify_quorum(&self.statement, kind::COMMIT, &self.commits, cluster, membership, keys)
    }
}

/// Checks that exactly a quorum of these members signed a statement for a batch, as a vote of this kind.
///
/// # Errors
/// [`CertificateError`] that names what fails first.
pub fn verify_quorum(
    statement: &Statement,
    kind: u8,
    signatures: &[(ReplicaId, Signature)],
    cluster: &Digest,
    membership: &Membership,
    keys: &Keys,
) -> Result<(), CertificateError> {
    check_quorum(statement, signatures, membership, keys)?;
    check_signatures(signatures, &statement.covered(cluster, kind), keys, None)
}

/// Checks everything in a quorum's certificate but its signatures.
pub fn check_quorum(
    statement: &Statement,
    signatures: &[(ReplicaId, Signature)],
    membership: &Membership,
    keys: &Keys,
) -> Result<(), CertificateError> {
    // Correct replicas vote nil in every round that fails, so a quorum of such votes proves nothing.
    if statement.epoch != membership.epoch
        || (statement.is_nil() && !mistake!("nil-quorum-is-a-proof"))
    {
        return Err(CertificateError::Subject);
    }
    check_signers(signatures, membership.sizes().quorum(), keys)
}

/// Checks signatures over the same bytes, but for those that were `checked` before.
pub fn check_signatures(
    signatures: &[(ReplicaId, Signature)],
    covered: &[u8],
    keys: &Keys,
    checked: Option<&CheckedVotes>,
) -> Result<(), CertificateError> {
    signatures.iter().try_for_each(|(id, signature)| {
        let key = keys.get(id).ok_or(CertificateError::Signers)?;
        let verdict = match checked {
            Some(checked) => checked.verify(key, covered, signature),
            None => key.verify(covered, signature),
        };
        verdict.map_err(|_| CertificateError::Signature(*id))
    })
}

/// Checks a commit certificate as the ledger keeps it, without an engine.
///
/// # Errors
/// [`CertificateError`] when it does not prove that `membership` decided this batch there.
pub fn verify_commit_certificate(
    cluster: &Digest,
    membership: &Membership,
    bytes: &[u8],
    sequence: Sequence,
    batch: &Digest,
) -> Result<(), CertificateError> {
    let certificate: CommitCertificate =
        wire::decode(bytes, wire::CONTROL_BYTES_MAX).map_err(|_| CertificateError::Malformed)?;
    if certificate.statement.sequence != sequence || certificate.statement.digest != *batch {
        return Err(CertificateError::Subject);
    }
    certificate.verify(cluster, membership, &keys_of(membership)?)
}

/// Checks that a quorum of this membership vouches for the checkpoint (OSDI'99 §4.3).
///
/// # Errors
/// [`CertificateError`] that names what fails first.
pub fn verify_checkpoint(
    certificate: &CheckpointCertificate,
    cluster: &Digest,
    membership: &Membership,
    keys: &Keys,
) -> Result<(), CertificateError> {
    if certificate.checkpoint.epoch != membership.epoch {
        return Err(CertificateError::Subject);
    }
    match certificate.verify(checkpoints_needed(membership), keys, cluster) {
        Ok(()) => Ok(()),
        Err(ChainError::Signature(id)) => Err(CertificateError::Signature(id)),
        Err(ChainError::Header(_)) => Err(CertificateError::Subject),
        Err(_) => Err(CertificateError::Signers),
    }
}

/// The first bytes of a digest, for people.
pub struct Short(pub Digest);

impl fmt::Display for Short {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0.as_bytes()[..4], f)
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Statement { epoch, view, sequence, digest } = self;
        write!(f, "e{epoch} v{view} n{sequence} ")?;
        if self.is_nil() { f.write_str("nil") } else { write!(f, "{}", Short(*digest)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;
    use crate::message::Batch;

    #[test]
    fn a_quorum_certifies_the_null_batch_but_never_nil() {
        let genesis = fixture::genesis();
        let (cluster, membership) = (genesis.cluster(), &genesis.membership);
        let keys = keys_of(membership).unwrap();
        let check = |kind, digest| {
            let statement =
                Statement { epoch: Epoch(0), view: View(2), sequence: Sequence(7), digest };
            let covered = statement.covered(&cluster, kind);
            let sign = |id: u8| (ReplicaId(id.into()), fixture::key(id).sign(&covered));
            verify_quorum(&statement, kind, &[0, 1, 2].map(sign), &cluster, membership, &keys)
        };
        for kind in [kind::PREPARE, kind::COMMIT] {
            assert_eq!(check(kind, Batch::null().digest()), Ok(()));
            assert_eq!(check(kind, Statement::NIL), Err(CertificateError::Subject));
        }
    }
}
