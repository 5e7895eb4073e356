//! The certified state that a fetch aims at, and the number of that fetch.

use crate::common::epoch_chain::{ChainError, MemberKeys};
use crate::common::message::{BlockHeader, CheckpointCertificate};
use crate::common::types::Sequence;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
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

    /// Whether these members certify it; `members` are those of the header's epoch.
    ///
    /// # Errors
    /// [`ChainError`] that says what fails.
    pub fn verify(&self, members: &MemberKeys, cluster: &Digest) -> Result<(), ChainError> {
        let checkpoint = &self.certificate.checkpoint;
        if self.header.cluster != *cluster {
            return Err(ChainError::Cluster);
        }
        if checkpoint.header != self.header.hash()
            || checkpoint.height != self.header.height
            || checkpoint.epoch != self.header.epoch
        {
            return Err(ChainError::Header(checkpoint.height));
        }
        self.verify_signatures(members, cluster)
    }

    /// Checks that these members signed the certificate: one peer's claim proves no state.
    fn verify_signatures(&self, members: &MemberKeys, cluster: &Digest) -> Result<(), ChainError> {
        if mistake!("target-from-a-claim") {
            return Ok(());
        }
        members.verify_certificate(&self.certificate, cluster)
    }
}

/// The number of a fetch, by which a ledger tells its fetches apart. A fetch begins when execution stops and ends when
/// execution resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchNumber(pub u64);
