//! Governance: the operations by which members, clients and limits change, and their results.
//!
//! | key                          | may                                                                         |
//! |------------------------------|-----------------------------------------------------------------------------|
//! | a replica's                  | send a [`Notice`]: name its owner, or report that it is ready to vote       |
//! | an owner's                   | propose a [`Motion`], vote, change its replicas, manage its organization's clients |
//! | an admin's                   | manage the writers and readers of its organization, within its own prefix   |
//! | any client's or owner's      | read the [`Governance`] and the list of clients                             |
//!
//! An [`Operation`] is the body of a request with the tag [`GOVERNANCE`](crate::tagged::GOVERNANCE), and a
//! [`Reply`] the body of its result. A quorum of the voters' owners passes a [`Proposal`]. A decision that changes the
//! voters or the limits becomes [`PendingChange`], until the leader orders it as a
//! [`BatchChange::Configure`](crate::message::BatchChange::Configure), which ends the epoch.
//!
//! The operations of cluster version 4 are [`extended`] ones. With them an owner makes [`seals`] without a vote, and proposes to configure
//! an application.
//!
//! This module has the types, whose `Display` says them in words. The `registry` holds the state and executes the operations.

mod denial;
mod descriptions;
pub mod event_prefixes;
pub mod extended;
pub mod in_force;
mod operation;
mod recovery;
mod reply;
mod seal_checks;
pub mod seals;
mod state;
pub mod takeover;

pub use denial::Denial;
pub use event_prefixes::EventPrefixes;
pub use in_force::InForce;
pub use operation::{FirstKeys, Motion, Notice, Operation, Seating};
pub use recovery::RecoveryPart;
pub use reply::{ClientRow, Overview, Reply};
pub use state::{
    Admitted, Closed, Closing, ConfigStep, Governance, Organization, Ownership, PendingChange,
    Proposal, WaitingOwner,
};

/// One day, milliseconds of ledger time.
pub const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// A proposal expires after so long, milliseconds of ledger time.
pub const PROPOSAL_LIFE_MS: u64 = 7 * DAY_MS;
/// A learner that is not ready after so long is removed, milliseconds of ledger time.
pub const LEARNER_LIFE_MS: u64 = 7 * DAY_MS;
/// A replica's notice of another owner takes effect after so long, milliseconds of ledger time.
pub const OWNER_NOTICE_WAIT_MS: u64 = 14 * DAY_MS;
/// The most open proposals of one owner.
pub const OPEN_PROPOSALS_MAX: usize = 8;
/// An organization may at first have so many more clients than it has in the genesis.
pub const QUOTA_HEADROOM: u32 = 100;
/// The highest quota of clients.
pub const QUOTA_MAX: u32 = 10_100;
/// The most learners and observers together.
pub const LEARNERS_MAX: usize = 32;
/// The most prefixes that a proposal gives an organization.
pub const PREFIXES_MAX: usize = 16;
/// The most bytes of a prefix, a name or an address in an operation.
pub const TEXT_BYTES_MAX: usize = 512;
/// The most bytes of a proposal's evidence.
pub const EVIDENCE_BYTES_MAX: usize = 2 << 20;
/// The most applications of a cluster.
pub const APPLICATIONS_MAX: usize = 64;
/// The most bytes of an application's setup. Every [`Overview`] has the setups of all open proposals.
pub const SETUP_BYTES_MAX: usize = 8 << 10;
/// The most clients in one [`Reply::Clients`].
pub const CLIENTS_PER_PAGE: usize = 256;
