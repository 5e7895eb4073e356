//! The words with which a replica that waits to be admitted turns a client away.
//!
//! Its ledger is empty, so it knows no owner of the cluster. Yet the owners who vote on it have to learn from the replica itself whom
//! it names as its owner, because whoever relays its join file can add another. So it completes the handshake with any key, which
//! proves its own, and closes the connection with these words.

use crate::common::types::ClientId;

const START: &str = "it is not a member yet, and names ";
const OWNER: &str = "the owner ";
const NO_OWNER: &str = "no owner";

/// The words of a replica that names this owner.
#[must_use]
pub fn words(owner: Option<ClientId>) -> String {
    owner.map_or_else(|| format!("{START}{NO_OWNER}"), |key| format!("{START}{OWNER}{key}"))
}

/// The owner that a reason for a closed connection names, if any; `None` for any other reason.
#[must_use]
pub fn owner_in(reason: &str) -> Option<Option<ClientId>> {
    match reason.split_once(START)?.1 {
        NO_OWNER => Some(None),
        named => named.strip_prefix(OWNER)?.parse().ok().map(Some),
    }
}
