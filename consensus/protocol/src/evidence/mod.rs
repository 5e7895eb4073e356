//! Proof of misbehaviour: signed statements that no correct replica makes, checkable by anybody.
//!
//! A proof is either two statements of one replica that contradict each other, or one statement that does not follow
//! from the messages that it names. No correct replica makes either, across restarts too: a statement that it may sign
//! only once per slot is journaled or reserved before it leaves. [`Evidence::verify`] alone decides what is proof: for
//! the replica that received the statements, for the node that keeps them, and for anybody who reads the file years
//! later with nothing but the genesis.
//!
//! | kind                      | contradiction: same epoch and …    | unfounded: it rests on          |
//! |---------------------------|------------------------------------|---------------------------------|
//! | PRE-PREPARE               | view, sequence; another digest     | its batch, with a request that its client did not sign |
//! | PREPARE, COMMIT           | view, sequence; another digest     |                                 |
//! | VIEW-CHANGE               | view; another body                 |                                 |
//! | NEW-VIEW                  | view; another body                 | its V, from which another O follows |
//! | CHECKPOINT, attestation   | height; another header or root     |                                 |
//!
//! Tendermint signs its proposal, prevote and precommit as the first three kinds, with the round as the view and zeros as
//! the digest of nil.
//!
//! Such a proof shows guilt as long as at most f replicas are faulty. The [`EvidenceVerdict`] says what it still shows if more are.
//!
//! In a pair the smaller body comes first, so that one pair has one encoding.

mod fault;
mod file;
mod fork;
mod terminology;
#[cfg(test)]
mod tests;
mod verdict;

pub use self::file::{EVIDENCE_BYTES_MAX, EvidenceFile, ProvenEvidence};
pub use self::verdict::EvidenceVerdict;

use crate::epoch_chain::ChainError;
use crate::kind;
use crate::types::{Epoch, ReplicaId, Sequence, View};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::signature::{Signature, signing_bytes};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The body of a statement as it was signed, and the signature.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedBody {
    /// The canonical encoding of the statement.
    #[serde(with = "serde_bytes")]
    pub body: Vec<u8>,
    /// The signature over the body, as the evidence's kind and in its epoch.
    pub signature: Signature,
}

/// The statements that prove a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// Two statements of which a correct replica makes at most one.
    Contradiction {
        /// The statement with the smaller body.
        first: SignedBody,
        /// The other statement.
        second: SignedBody,
    },
    /// A statement that does not follow from what it names.
    Unfounded {
        /// The statement.
        statement: SignedBody,
        /// The messages that it names by digest: the batch of a PRE-PREPARE, or the VIEW-CHANGEs of a NEW-VIEW.
        basis: Vec<serde_bytes::ByteBuf>,
    },
}

/// Proof that one replica is faulty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The replica that signed.
    pub culprit: ReplicaId,
    /// The epoch whose keys verify the signatures.
    pub epoch: Epoch,
    /// The signed type, see [`crate::kind`].
    pub kind: u8,
    /// The signed statements.
    pub proof: Proof,
}

/// The subject of the statements. The view or the sequence is 0 where the kind has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subject {
    /// The view of a vote, a VIEW-CHANGE or a NEW-VIEW.
    pub view: View,
    /// The slot of a vote, the height of a CHECKPOINT or an attestation.
    pub sequence: Sequence,
}

/// Why a proof proves nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EvidenceError {
    /// Not the encoding of evidence, or longer than any can be.
    #[error("this is not a valid evidence file: {0}")]
    Format(String),
    /// The evidence is of another cluster.
    #[error("the evidence is of cluster {found}, but this genesis is of cluster {expected}")]
    Cluster {
        /// The cluster of the genesis.
        expected: Digest,
        /// The cluster of the evidence.
        found: Digest,
    },
    /// A genesis whose keys are unusable.
    #[error("the genesis cannot verify anything: {0}")]
    Genesis(ChainError),
    /// A change of members that proves nothing.
    #[error("the change of members at the end of epoch {epoch}: {error}")]
    Epoch {
        /// The epoch that the change ended.
        epoch: Epoch,
        /// The check that fails.
        error: ChainError,
    },
    /// A change of members that does not belong into this file.
    #[error("the end of epoch {0} changes no members, or does not lie before the evidence")]
    SpareEpoch(Epoch),
    /// The accused replica is not a member of the epoch.
    #[error("replica {0} is not a member of the epoch")]
    Stranger(ReplicaId),
    /// A correct replica may have signed this.
    #[error("a correct replica may have signed this: {0}")]
    Innocent(&'static str),
    /// The accused replica did not sign this.
    #[error("replica {0} did not sign this")]
    Signature(ReplicaId),
}

impl Evidence {
    /// Evidence of two statements of one replica, in the only order that is valid.
    #[must_use]
    pub fn contradiction(
        culprit: ReplicaId,
        epoch: Epoch,
        kind: u8,
        one: (Vec<u8>, Signature),
        other: (Vec<u8>, Signature),
    ) -> Self {
        let signed = |(body, signature)| SignedBody { body, signature };
        let (first, second) = if one.0 <= other.0 { (one, other) } else { (other, one) };
        let proof = Proof::Contradiction { first: signed(first), second: signed(second) };
        Self { culprit, epoch, kind, proof }
    }

    /// Evidence of one statement of a replica, with the messages that it names.
    #[must_use]
    pub fn unfounded(
        culprit: ReplicaId,
        epoch: Epoch,
        kind: u8,
        statement: (Vec<u8>, Signature),
        basis: Vec<Vec<u8>>,
    ) -> Self {
        let (body, signature) = statement;
        let statement = SignedBody { body, signature };
        let basis = basis.into_iter().map(serde_bytes::ByteBuf::from).collect();
        Self { culprit, epoch, kind, proof: Proof::Unfounded { statement, basis } }
    }

    /// The signed statements.
    #[must_use]
    pub fn statements(&self) -> Vec<&SignedBody> {
        match &self.proof {
            Proof::Contradiction { first, second } => vec![first, second],
            Proof::Unfounded { statement, .. } => vec![statement],
        }
    }

    /// Checks that no correct replica signs these statements, and returns what they are about. Does not check who
    /// signed them.
    ///
    /// # Errors
    /// [`EvidenceError::Innocent`].
    pub fn fault(&self, cluster: &Digest) -> Result<Subject, EvidenceError> {
        fault::fault(self, cluster)
    }

    /// Checks that this proves the holder of `key` to be faulty. Nothing else decides that anywhere.
    ///
    /// # Errors
    /// [`EvidenceError::Innocent`] before any signature is checked, then
    /// [`EvidenceError::Signature`].
    pub fn verify(&self, cluster: &Digest, key: &VerifyingKey) -> Result<Subject, EvidenceError> {
        let subject = self.fault(cluster)?;
        for SignedBody { body, signature } in self.statements() {
            let covered = signing_bytes(cluster, self.epoch.0, self.kind, body);
            key.verify(&covered, signature).map_err(|_| EvidenceError::Signature(self.culprit))?;
        }
        Ok(subject)
    }

    /// The name of the fault, which all proofs of it share: a digest of culprit, epoch, type and subject.
    #[must_use]
    pub fn name(&self, subject: &Subject) -> Digest {
        Accusation::of(self, *subject).row()
    }
}

/// The name of a kind of message in OSDI'99, which is also the one in the names of files.
#[must_use]
pub fn kind_name(kind: u8) -> &'static str {
    match kind {
        kind::REQUEST => "REQUEST",
        kind::PRE_PREPARE => "PRE-PREPARE",
        kind::PREPARE => "PREPARE",
        kind::COMMIT => "COMMIT",
        kind::CHECKPOINT => "CHECKPOINT",
        kind::VIEW_CHANGE => "VIEW-CHANGE",
        kind::NEW_VIEW => "NEW-VIEW",
        kind::REJOIN => "REJOIN",
        kind::ATTESTATION => "attestation",
        _ => "unknown type",
    }
}

/// A proof in a few words, with which a node reports the evidence that it holds. By itself it proves nothing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Accusation {
    /// The replica that signed.
    pub culprit: ReplicaId,
    /// The epoch of the statements.
    pub epoch: Epoch,
    /// The signed type.
    pub kind: u8,
    /// Whether the proof is a single statement, and not two.
    pub unfounded: bool,
    /// The subject of the statements.
    pub subject: Subject,
}

impl Accusation {
    /// Summarizes this evidence.
    #[must_use]
    pub fn of(evidence: &Evidence, subject: Subject) -> Self {
        let Evidence { culprit, epoch, kind, proof } = evidence;
        let unfounded = matches!(proof, Proof::Unfounded { .. });
        Self { culprit: *culprit, epoch: *epoch, kind: *kind, unfounded, subject }
    }

    /// The key under which the ledger keeps the evidence. It is the same for all proofs of one fault.
    #[must_use]
    pub fn row(&self) -> Digest {
        let fault = (self.culprit, self.epoch, self.kind, &self.subject);
        digest("evidence", &[&crate::wire::encode(&fault)])
    }

    /// The name of the evidence's file: letters, digits and dashes before the extension.
    #[must_use]
    pub fn file_name(&self) -> String {
        let Self { culprit, epoch, kind, subject: Subject { view, sequence }, .. } = self;
        let kind = kind_name(*kind).to_lowercase().replace(' ', "-");
        format!("replica{culprit}-{kind}-e{epoch}-v{view}-n{sequence}.evidence")
    }
}

impl fmt::Display for Accusation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { epoch, kind, unfounded, subject: Subject { view, sequence }, .. } = self;
        let name = kind_name(*kind);
        match (*kind, *unfounded) {
            (kind::CHECKPOINT | kind::ATTESTATION, _) => {
                write!(f, "two different {name}s of height {sequence}, epoch {epoch}")
            }
            (kind::VIEW_CHANGE, _) | (kind::NEW_VIEW, false) => {
                write!(f, "two different {name}s of view {view}, epoch {epoch}")
            }
            (kind::NEW_VIEW, true) => {
                write!(
                    f,
                    "a {name} of view {view} that does not follow from its VIEW-CHANGEs, epoch {epoch}"
                )
            }
            (_, true) => write!(
                f,
                "a {name} at sequence {sequence} of a request that its client did not sign, view {view}, epoch {epoch}"
            ),
            (_, false) => write!(
                f,
                "two {name}s for different batches at sequence {sequence} in view {view}, epoch {epoch}"
            ),
        }
    }
}
