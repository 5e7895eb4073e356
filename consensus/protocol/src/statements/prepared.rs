//! Prepared certificates, and the quorums of PBFT. The other certificates are in [`super::certificate`].

use super::CheckedVotes;
use super::certificate::{
    CertificateError, Keys, Statement, check_signatures, check_signers, keys_of,
};
use crate::membership::Membership;
use crate::types::{ReplicaId, Sequence, View};
use crate::{kind, wire};
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_crypto::signature::Signature;
use serde::{Deserialize, Serialize};

/// PREPAREs of others that, with the PRE-PREPARE, make a batch prepared: a quorum less one.
pub fn prepares_needed(membership: &Membership) -> usize {
    if mistake!("prepare-quorum-too-small") {
        return membership.sizes().quorum() - 2;
    }
    membership.sizes().quorum() - 1
}

/// VIEW-CHANGEs in V: a quorum.
pub fn view_changes_needed(membership: &Membership) -> usize {
    if mistake!("new-view-quorum-too-small") {
        return membership.sizes().quorum() - 1;
    }
    membership.sizes().quorum()
}

/// A batch prepared (OSDI'99 §4.2): the PRE-PREPARE and quorum−1 PREPAREs of others.
///
/// Shape: statement 56 bytes, the primary's signature 64, then 66 for each PREPARE behind a u64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedCertificate {
    /// The batch that prepared, with its slot, view and epoch.
    pub statement: Statement,
    /// The primary's signature of the PRE-PREPARE.
    pub pre_prepare: Signature,
    /// The PREPAREs in id order; the primary's is not among them.
    pub prepares: Vec<(ReplicaId, Signature)>,
}

impl PreparedCertificate {
    /// Checks the signers against the members, then every signature that is not `checked` already.
    ///
    /// # Errors
    /// [`CertificateError`].
    pub fn verify(
        &self,
        cluster: &Digest,
        membership: &Membership,
        keys: &Keys,
        checked: &CheckedVotes,
    ) -> Result<(), CertificateError> {
        if self.statement.epoch != membership.epoch {
            return Err(CertificateError::Subject);
        }
        let primary = primary(membership, self.statement.view);
        check_signers(&self.prepares, prepares_needed(membership), keys)?;
        if self.prepares.iter().any(|(id, _)| *id == primary) {
            return Err(CertificateError::Signers);
        }
        let check = |signatures: &[(ReplicaId, Signature)], kind| {
            let covered = self.statement.covered(cluster, kind);
            check_signatures(signatures, &covered, keys, Some(checked))
        };
        check(&[(primary, self.pre_prepare)], kind::PRE_PREPARE)?;
        check(&self.prepares, kind::PREPARE)
    }
}

/// Checks a prepared certificate as the journal keeps it, without an engine.
///
/// # Errors
/// [`CertificateError`] when it does not prove that this batch prepared there among `membership`.
pub fn verify_prepared_certificate(
    cluster: &Digest,
    membership: &Membership,
    bytes: &[u8],
    sequence: Sequence,
    batch: &Digest,
) -> Result<(), CertificateError> {
    let certificate: PreparedCertificate =
        wire::decode(bytes, wire::CONTROL_BYTES_MAX).map_err(|_| CertificateError::Malformed)?;
    if certificate.statement.sequence != sequence || certificate.statement.digest != *batch {
        return Err(CertificateError::Subject);
    }
    certificate.verify(cluster, membership, &keys_of(membership)?, &CheckedVotes::default())
}

/// The primary of a view: `(first + view) mod n` (OSDI'99 §4.1).
#[must_use]
pub fn primary(membership: &Membership, view: View) -> ReplicaId {
    if mistake!("primary-never-changes") && view != View(0) {
        return primary(membership, View(0));
    }
    let n = membership.members.len() as u64;
    let index = (membership.first % n + view.0 % n) % n;
    membership.members[usize::try_from(index).expect("below the number of members")].id
}
