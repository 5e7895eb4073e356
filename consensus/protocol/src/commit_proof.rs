//! The proof that a batch was decided, as the ledger keeps it for each engine.

use super::decision::Committed;
use super::membership::Membership;
use super::message::BlockHeader;
use super::protocols::EngineKind;
use super::types::{ReplicaId, Term};
use super::wire;
use crate::statements::certificate::{CommitCertificate, verify_commit_certificate};
use conclave_crypto::Signature;
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};

impl EngineKind {
    /// Checks the proof that these members decided the batch of a block, and returns the signatures in it. There are
    /// none where replicas sign nothing.
    ///
    /// # Errors
    /// Why it proves nothing.
    pub fn signers(
        self,
        membership: &Membership,
        header: &BlockHeader,
        proof: &[u8],
    ) -> Result<Vec<(ReplicaId, Signature)>, String> {
        match CommitCertificateText::decode(self, proof) {
            Some(CommitCertificateText::Commits(certificate)) => {
                let BlockHeader { cluster, height, batch, .. } = header;
                verify_commit_certificate(cluster, membership, proof, *height, batch)
                    .map_err(|error| error.to_string())?;
                Ok(certificate.commits)
            }
            Some(CommitCertificateText::Entry { .. }) => Ok(Vec::new()),
            None => Err("the certificate is malformed".to_owned()),
        }
    }

    /// Checks the protocol's proof that these members decided a batch, in the form in which the ledger keeps it.
    ///
    /// # Errors
    /// Why it proves nothing.
    pub fn verify_certificate(
        self,
        cluster: &Digest,
        membership: &Membership,
        committed: &Committed,
    ) -> Result<(), String> {
        match self {
            Self::Pbft | Self::Tendermint => verify_commit_certificate(
                cluster,
                membership,
                &committed.proof,
                committed.sequence,
                &committed.batch.digest(),
            )
            .map_err(|error| error.to_string()),
            // The proof has no signatures, and convinces only those who trust the replica. So only its form is checked.
            Self::Raft => verify_proof(&committed.proof)
                .map(|_| ())
                .map_err(|error| format!("no term of the entry: {error}")),
        }
    }
}

/// A commit certificate in readable form. Its JSON has everything that its bytes have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum CommitCertificateText {
    /// PBFT: a quorum's COMMITs of one view. Tendermint: a quorum's precommits of one round.
    Commits(CommitCertificate),
    /// Raft: the term of the entry.
    Entry {
        /// The term.
        term: Term,
    },
}

impl CommitCertificateText {
    /// Reads a certificate as the ledger keeps it; `None` if the bytes are no certificate of this protocol.
    #[must_use]
    pub fn decode(protocol: EngineKind, bytes: &[u8]) -> Option<Self> {
        match protocol {
            EngineKind::Pbft | EngineKind::Tendermint => {
                wire::decode(bytes, wire::CONTROL_BYTES_MAX).map(Self::Commits).ok()
            }
            EngineKind::Raft => verify_proof(bytes).map(|term| Self::Entry { term }).ok(),
        }
    }

    /// The bytes that the ledger keeps.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Commits(certificate) => wire::encode(certificate),
            Self::Entry { term } => wire::encode(term),
        }
    }
}

/// Reads the proof that the ledger keeps with a decided batch: the term of its entry. It proves nothing to anybody who
/// does not trust the replica that sent it.
///
/// # Errors
/// When the bytes are no term.
pub fn verify_proof(proof: &[u8]) -> Result<Term, wire::WireError> {
    wire::decode(proof, size_of::<u64>())
}
