//! State transfer: certified state from peers that nobody has to trust.
//!
//! | file | content |
//! |---|---|
//! | `message` | [`TransferMessage`], the messages |
//! | `server`, `serve_parts`, `serve_bulk` | [`Serving`], the side of the peer that has the state |
//! | `pins` | [`Pins`], the states that this peer keeps for others |
//! | `fetch_lifecycle`, `target_search` | [`StateFetch`] and [`TargetSearch`] choose a state, and another if no peer serves it any more |
//! | `proven_epochs` | the ends of the epochs before that state, which say whose signatures certify it |
//! | `missing_parts`, `key_order` | [`StateSync`] finds out which parts of that state are missing |
//! | `peer_choice`, `in_flight`, `request` | which peer is asked for them, and which requests wait for a reply |
//! | `replies`, `reply_checks` | checking and staging the parts that peers send |
//! | `older_blocks` | [`OlderBlocks`], the blocks below a transferred state |
//!
//! An engine decides by its `StateTransferPolicy` when it asks for a state, and the executor installs it by a [`Swap`](crate::staging::Swap).
//!
//! The target is a block whose state root a quorum of CHECKPOINTs certifies (OSDI'99 §4.3, §5.3.2 of the journal
//! version for fetching by a tree of digests). From the root down, each node of the target's trie fixes the hashes of
//! its children, and each page the digests of its rows: every part that a peer sends is checked against what is already
//! proven before it is staged. So a bad chunk exposes its sender, and a transfer ends after exactly as many rows as
//! were certified. Subtrees that this replica has already are never sent: those of its own state, and those that an
//! earlier attempt staged, even for an older target. A replica that lacks most of the state fetches the trie first and
//! then the rows in the order of their keys (`key_order.rs`).
//!
//! Before a transfer begins, the caller updates its own trie to its tables. It executes nothing while the transfer
//! runs, and writes [`Swap`](crate::staging::Swap)'s batches in order.

mod fetch_lifecycle;
mod in_flight;
mod key_order;
#[cfg(test)]
mod key_order_tests;
mod message;
mod missing_parts;
mod older_blocks;
mod peer_choice;
mod pins;
pub mod proven_epochs;
mod received;
mod replies;
mod reply_checks;
mod request;
mod response_timeout;
mod serve_bulk;
mod serve_parts;
mod server;
mod target_search;
mod task;
#[cfg(test)]
mod tests;

pub use fetch_lifecycle::{FetchAction, Fetched, StateFetch};
pub use message::{
    BLOCKS_MAX, Item, PART_BYTES_MAX, ROWS_MAX, RowWant, TRANSFER_BYTES_MAX, TransferMessage,
    TransferRequest, WANTS_MAX, Want,
};
pub use missing_parts::{StateSync, SyncAction, SyncProgress};
pub use older_blocks::{OlderAnswer, OlderBlocks};
pub use pins::{PIN_MS_MAX, Pins};
pub use reply_checks::Blame;
pub use serve_parts::{serve, serve_blocks};
pub use server::Serving;
pub use target_search::TargetSearch;
