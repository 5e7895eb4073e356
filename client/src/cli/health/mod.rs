//! The commands that say how a cluster is doing, and what is wrong with it.

mod caps;
mod confined;
pub(crate) mod connectivity;
pub(crate) mod doctor;
pub(crate) mod findings;
pub(crate) mod governance_status;
mod protection;
mod refusal;
mod sealed;
pub(crate) mod status;
mod uncompared;
pub(crate) mod verdict;
mod went_back;
