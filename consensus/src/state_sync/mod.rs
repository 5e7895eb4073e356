//! State transfer: certified state from peers that nobody has to trust.
//!
//! Reading order: [`TransferMessage`] (the messages), [`Serving`] (the side of the peer that has the state), [`Pins`]
//! (the states that it keeps for others), [`StateSync`] (fetching and staging), [`TargetSearch`] and [`StateFetch`] (choosing the state, and choosing another
//! if no peer serves it any more), [`Installation`] (when an engine asks for a state), [`Swap`] (installing the staged
//! state), [`OlderBlocks`] (the blocks below a transferred state).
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
//! runs, and writes [`Swap`]'s batches in order.

mod asking;
mod check;
mod fetch;
mod flights;
mod installation;
mod key_order;
#[cfg(test)]
mod key_order_tests;
mod message;
mod older;
mod own;
mod pins;
mod read_ahead;
mod received;
mod replies;
mod request;
mod response_timeout;
mod row_list;
mod search;
mod serve;
mod serve_bulk;
mod serving;
mod sorted;
mod staging;
mod state_fetch;
mod swap;
mod task;
#[cfg(test)]
mod tests;

pub use check::Blame;
pub use fetch::{Progress, StateSync, SyncAction};
pub use installation::Installation;
pub use message::{
    BLOCKS_MAX, Item, PART_BYTES_MAX, ROWS_MAX, RowWant, TRANSFER_BYTES_MAX, TransferMessage,
    TransferRequest, TransferTarget, WANTS_MAX, Want,
};
pub use older::{OlderAnswer, OlderBlocks};
pub use pins::{PIN_MS_MAX, Pins};
pub use search::TargetSearch;
pub use serve::{serve, serve_blocks};
pub use serving::Serving;
pub use state_fetch::{FetchAction, FetchNumber, Fetched, StateFetch};
pub use swap::{Swap, SwapError, SwapStep};
