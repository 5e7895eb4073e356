//! The commands by which programs coordinate: watches, leases, locks and elections.

pub(crate) mod job;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod watch;
