//! The reasons for which a client cannot write or read under a seal.

use conclave_crypto::digest::Digest;

/// A failure under a sealed prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SealError {
    /// The prefix.
    pub prefix: String,
    /// The reason for the failure.
    pub cause: SealCause,
}

/// The cause of a [`SealError`]. Its text goes on from the name of the prefix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SealCause {
    /// The client has the key of no recipient, as these words explain.
    #[error("{0}")]
    NoKey(String),
    /// The value to write begins like an envelope.
    #[error(
        "the value begins like an envelope, so it may be one that its reader could not decrypt; write the plain value"
    )]
    AlreadySealed,
    /// The value to write is not an envelope, and the client was told not to encrypt.
    #[error(
        "a value is not encrypted, so nothing was sent; write it with `conclave put` or `import`, which encrypt it"
    )]
    Plain,
    /// The envelope would exceed the limit on values.
    #[error("the value would have {bytes} bytes once sealed, and at most {limit} are allowed")]
    TooLarge {
        /// The size of the envelope.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The request compares values.
    #[error(
        "replicas cannot compare sealed values, and the request would publish the expected one; compare the key's version or \
         revision, or use `cas`"
    )]
    Compared,
    /// The request sorts values.
    #[error("replicas cannot sort sealed values; read them, and sort them afterwards")]
    Sorted,
    /// The ledger lacks a seal that the home has seen.
    #[error(
        "this home has seen it sealed, but the ledger has no such seal, as after a restore from backups; ask its owner to seal it \
         again"
    )]
    Lost,
    /// The newest generation, which has this fingerprint, does not follow from the one that the home has seen.
    #[error(
        "the ledger no longer has the recipients that this home has seen, as after a restore from backups; if its owner confirms \
         the fingerprint {0}, run `conclave sealed accept` with the prefix and that fingerprint"
    )]
    WentBack(Digest),
    /// Another key has signed the newest generation, which has this fingerprint.
    #[error(
        "another key than before has chosen its recipients; if its owner confirms the fingerprint {0}, run `conclave sealed accept` \
         with the prefix and that fingerprint"
    )]
    OtherSigner(Digest),
    /// The cluster's generation does not fit its list of seals, or is not signed.
    #[error("the replicas do not have the signed list of its recipients; run `conclave doctor`")]
    Unproven,
    /// The stored envelope does not decrypt, or does not match its commitment.
    #[error(
        "the stored value does not decrypt, because its writer damaged it or moved it from another key"
    )]
    Damaged,
    /// An input is to be wrapped for a prefix that has no seal.
    #[error(
        "it is not sealed, so nothing can be wrapped for it; `conclave sealed list` shows those that are"
    )]
    NotSealed,
    /// The prefix was taken over, and the home has not accepted that. The newest generation has this fingerprint.
    #[error(
        "it was taken over; if its new owner confirms the fingerprint {0}, run `conclave sealed accept` with the prefix and that \
         fingerprint"
    )]
    TakenOver(Digest),
    /// The envelope has none of the secrets since the prefix was taken over.
    #[error(
        "the value is not for the present recipients; those from before the prefix was taken over can read it with their keys of that time"
    )]
    BeforeTakeover,
    /// A recipient was expelled, and the sealing organization has yet to remove it.
    #[error(
        "its recipient {recipient:?} was expelled and could read the value, so nothing was sent; an owner of {sealer:?} has to run \
         `conclave sealed renew`"
    )]
    RecipientExpelled {
        /// The expelled organization.
        recipient: String,
        /// The sealing organization.
        sealer: String,
    },
    /// The sealing organization was expelled.
    #[error(
        "{0:?} has sealed it, was expelled and could read the value, so nothing was sent; an owner of another recipient has to run \
         `conclave sealed create --take-over`"
    )]
    SealerExpelled(String),
}

impl SealCause {
    /// The failure that this causes under a prefix.
    #[must_use]
    pub fn under(self, prefix: &str) -> SealError {
        SealError { prefix: prefix.to_owned(), cause: self }
    }
}
