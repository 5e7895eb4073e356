//! The commands by which programs coordinate: watches, leases, locks and elections.

mod interrupts;
#[cfg_attr(windows, path = "no_job.rs")]
pub(crate) mod job;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod watch;
