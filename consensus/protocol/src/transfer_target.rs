//! The certified state that a fetch aims at.

use crate::epoch_chain::{ChainError, EpochChain, MemberKeys};
use crate::message::{BlockHeader, CheckpointCertificate};
use crate::proven_header::ProvenHeader;
use crate::types::Sequence;
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};

/// A certified state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferTarget {
    /// The header of the block after which the ledger has this state.
    pub header: BlockHeader,
    /// A quorum's CHECKPOINTs at it.
    pub certificate: CheckpointCertificate,
}

impl TransferTarget {
    /// The height of the state.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.header.height
    }

    /// The certified root.
    #[must_use]
    pub fn state_root(&self) -> Digest {
        self.certificate.checkpoint.state_root
    }

    /// Proves the header and the state root.
    ///
    /// # Errors
    /// [`ChainError`] that says what fails.
    pub fn prove(&self, chain: &EpochChain) -> Result<ProvenHeader, ChainError> {
        chain.signers(&self.header)?.certified_by(&self.certificate)
    }

    /// Whether these members certify it; `members` are those of the header's epoch. Unlike [`Self::prove`], this does
    /// not notice that they signed after they had left.
    ///
    /// # Errors
    /// [`ChainError`] that says what fails.
    pub fn verify(&self, members: &MemberKeys, cluster: &Digest) -> Result<(), ChainError> {
        if self.header.cluster != *cluster {
            return Err(ChainError::Cluster);
        }
        if !self.certificate.checkpoint.is_of(&self.header) {
            return Err(ChainError::Header(self.certificate.checkpoint.height));
        }
        members.verify_certificate(&self.certificate, cluster)
    }
}
