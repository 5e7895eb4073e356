//! The rules that each correct replica of Tendermint keeps by itself. Agreement follows from them, and they break long
//! before two ledgers differ.

pub(super) mod journal;
pub(super) mod locks;
pub(super) mod rounds;
pub(crate) mod starvation;

use super::Roles;

/// Whether this replica keeps to the protocol, and its disks have always held what it wrote.
fn is_reliable(replica: u16, roles: &Roles) -> bool {
    roles.unreliable().all(|other| other != replica)
}
