//! What the other hosts ask of the ledger's owner.

use conclave_crypto::signature::Signed;
use conclave_ledger::blocks::{StateAt, StoredBlock};
use conclave_ledger::staging::FetchNumber;
use conclave_protocol::decision::{Checkpointed, Committed};
use conclave_protocol::dispute::Dispute;
use conclave_protocol::message::{CheckpointCertificate, EpochEnd};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReadToken, Sequence};
use conclave_protocol::version::Consent;

/// A task for the ledger's owner, which handles its tasks in the order in which they were given.
#[derive(Debug)]
pub enum LedgerTask {
    /// Execute the next block.
    Commit(Box<Committed>),
    /// A read that is not ordered may run once the ledger has reached this height; `None` if this replica cannot answer
    /// it.
    ReadFrom(ReadToken, Option<Sequence>),
    /// Store the certificate of a stable checkpoint, synced.
    Stable(Box<CheckpointCertificate>),
    /// A checkpoint is durable; with it comes the state at the checkpoint, if that can be served to other replicas.
    Checkpointed(Box<Checkpointed>, Option<StateAt>),
    /// Stop executing: this ledger differs from a certified state.
    Diverged(Box<CheckpointCertificate>),
    /// Stop executing and fetch a certified state of this height or above it.
    Fetch(Sequence),
    /// No peer serves a certified state: go on executing, unless this ledger has diverged.
    Unserved(FetchNumber),
    /// The certified state is staged: install it.
    Install(Box<TransferTarget>, FetchNumber),
    /// Store blocks below a transferred state, the highest first.
    Fill(Vec<StoredBlock>),
    /// Store the proven ends of earlier epochs.
    EpochEnds(Vec<EpochEnd>),
    /// Store the operator's consent to a version, synced.
    Consent(Box<Signed<Consent>>),
    /// Delete the blocks below this height.
    Prune(Sequence),
    /// Advance the timers of leases to this monotonic time, milliseconds.
    Tick(u64),
    /// Store a dispute about this ledger, synced.
    Disputed(Box<Dispute>),
}
