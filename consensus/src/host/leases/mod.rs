//! A replica's part in ending leases: it times them, and votes to end those that were not renewed.
//!
//! The ledger's owner has the [`LeaseTimers`], and the engine's owner the [`LeaseVoter`]. While leases exist the voter
//! sends the timers a tick ten times a second, and they reply with the leases that are overdue. The ticks pass through
//! the queue of decided batches, so a replica never calls a lease overdue whose renewal only waits for execution.

#[cfg(test)]
mod tests;
mod timers;
mod voter;

use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::message::RequestKey;

pub(super) use timers::LeaseTimers;
pub(super) use voter::LeaseVoter;

/// News of the lease timers for the replica.
#[derive(Debug)]
pub enum LeaseNews {
    /// Whether leases exist. It comes when that changes, and when the timers were set from another state. Either way
    /// the ledger may never report a vote that is in flight.
    Exist(bool),
    /// These leases are overdue, and the state lacks this replica's vote to end them.
    Overdue(Vote),
    /// A block executed these votes of this replica.
    Executed(Vec<RequestKey>),
}
