//! A certified state on its way into the ledger: where its checked parts wait, and the [`Swap`] that installs them.
//!
//! [`crate::state_sync`] fetches the parts from peers and stages them. Installing them is the executor's work, since it
//! has to finish an interrupted swap before it can open the ledger.

pub(crate) mod own_state;
mod read_ahead;
pub(crate) mod row_list;
pub(crate) mod sorted;
mod swap;
pub(crate) mod table;

pub use swap::{Swap, SwapError, SwapStep};

/// The number of a fetch, by which a ledger tells its fetches apart. A fetch begins when execution stops and ends when
/// execution resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchNumber(pub u64);
