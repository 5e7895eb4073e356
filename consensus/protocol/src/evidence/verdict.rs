//! What a proof says about the holder of a key, however many others collude.

use super::Accusation;
use crate::kind;
use conclave_crypto::mistake;
use std::fmt;

/// The conclusion that a proof allows about its signer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvidenceVerdict {
    /// No correct replica signs this while it keeps its journal.
    Guilty,
    /// A correct replica may have signed this, if its ledger was replaced or more than f others are faulty.
    MustExplain,
}

impl Accusation {
    /// The weight of a proof of this fault.
    #[must_use]
    pub fn verdict(&self) -> EvidenceVerdict {
        match (self.kind, self.unfounded) {
            // The victim of a fork signs a height again, once its ledger is rebuilt or replaced.
            (kind::CHECKPOINT | kind::ATTESTATION, _)
                if !mistake!("victim-of-a-fork-is-guilty") =>
            {
                EvidenceVerdict::MustExplain
            }
            // A primary repeats a prepared batch without checking its requests.
            (kind::PRE_PREPARE, true) => EvidenceVerdict::MustExplain,
            _ => EvidenceVerdict::Guilty,
        }
    }
}

impl EvidenceVerdict {
    /// Its name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Guilty => "guilty",
            Self::MustExplain => "must_explain",
        }
    }
}

impl fmt::Display for EvidenceVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Guilty => "guilty, unless its journal was lost or restored",
            Self::MustExplain => "must explain",
        })
    }
}
