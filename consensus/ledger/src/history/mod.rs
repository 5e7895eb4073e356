//! The histories of keys: local rows that lead from each change of a key to the one before.
//!
//! A put or delete reads the row that it replaces, and so knows the height of the key's last change. Each block appends
//! these heights as one row of *links*. A delete removes the key's row and versions begin again at 1, so deletes also
//! go into an *index of deletes*. Blocks that an earlier release executed, or that were filled in after a state
//! transfer, lack both; the [`Indexer`] derives them from batches and results. `link` and `delete_below` follow them.
//!
//! All of these rows are hints. No root covers them, and clients check what they lead to.
//!
//! | table     | key                                  | value                                                        |
//! |-----------|--------------------------------------|--------------------------------------------------------------|
//! | `Commits` | height (8), 1                        | wire: the keys that the block changed and that existed before it, each with the height of its last change |
//! | `Commits` | height (8), 2, key                   | the same height for one key, as the indexer derived it (8)   |
//! | `Meta`    | `deleted/`, escaped key, height (8)  | empty; the block changed the key and left it absent          |
//! | `Meta`    | `unlinked/`, key                     | the height of a block whose link the indexer is looking for (8) |
//! | `Meta`    | `indexed`                            | the indexer's progress, wire                                 |
//!
//! Heights are big endian. An escaped key has the byte 1 after each zero and ends with two zeros, so that the rows of
//! one key lie together and keys keep their order.

pub(crate) mod escaping;
mod indexer;
pub mod links;

pub use indexer::Indexer;
pub(crate) use links::{Replaced, deleted_at, links_key};
