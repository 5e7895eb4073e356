//! How far a replica has come. Its decoders use this to refuse messages that are out of date before they check their
//! signatures.

use conclave_protocol::configuration::Configuration;
use conclave_protocol::membership::Membership;
use conclave_protocol::statements::CheckedVotes;
use conclave_protocol::statements::certificate::Keys;
use conclave_protocol::types::{Epoch, Sequence};
use std::sync::Arc;

/// How far the shared layer of a replica has come.
#[derive(Debug, Clone, Default)]
pub struct SharedProgress {
    /// Keys of the members, decompressed, by id.
    pub keys: Arc<Keys>,
    /// The version, limits and voters of the epoch in force.
    pub configuration: Arc<Configuration>,
    /// The epoch in force.
    pub epoch: Epoch,
    /// Exclusive lower end of the window.
    pub low: Sequence,
    /// Inclusive upper end of the window.
    pub high: Sequence,
    /// The last batch handed to the ledger. Decided batches at or below it are known.
    pub delivered: Sequence,
    /// Earlier epochs, in order: their decided batches may still be missing here.
    pub earlier: Arc<Vec<PastEpoch>>,
    /// The votes and consents that need no second check.
    pub checked_votes: Arc<CheckedVotes>,
}

/// An epoch that ended.
#[derive(Debug, Clone)]
pub struct PastEpoch {
    /// Its members.
    pub membership: Arc<Membership>,
    /// Their keys, decompressed, by id.
    pub keys: Arc<Keys>,
    /// Its last block. Batches that this epoch decided above it are void.
    pub end: Sequence,
}
