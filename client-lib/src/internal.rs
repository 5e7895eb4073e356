//! Internal: the items of private modules that the command line and the project's tests use.
//!
//! They are public only because those are other crates. Like all items that are marked `#[doc(hidden)]`, they are not part of
//! the library's interface, and any release may change them.

pub use crate::applications::input_of;
pub use crate::client::transaction_bytes_max;
pub use crate::client_rights::is_confined;
pub use crate::idempotent::{check_idempotency_key, retry_unavailable};
pub use crate::lease::clock::{since_boot, sleep_while};
pub use crate::listing::Pages;
pub use crate::own_replicas::{
    former as former_own_replicas, why_none_votes as why_no_own_replica_votes,
};
pub use crate::proven_height::proven_height;
pub use crate::screening::check_unopened;
pub use crate::secret_fields::withholding::LAST_RESORT;
pub use crate::session_file::SessionTurn;
pub use crate::status::{ReplicaStatus, version_3_height};
pub use crate::stored_members::StoredMembers;
pub use crate::watch::{WatchControl, WatchStream};
pub use conclave_client_core::client_core::Signing;

/// A random value for the benchmark. The generator is generic, and would take a third of the benchmark's time if it were
/// compiled in the command line, which the everyday build does not optimize.
#[must_use]
#[inline(never)]
pub fn random_value(bytes: usize) -> Vec<u8> {
    let mut value = vec![0; bytes];
    rand::fill(&mut value[..]);
    value
}
