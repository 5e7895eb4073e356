//! The snapshot file: a certified state, with everything that proves it from the genesis.
//!
//! [`SnapshotWriter`] makes the bytes, [`read`] checks them, and [`restore`] makes a ledger of them. Each passes once
//! through the file and through the tables, in the order of their keys, and holds one record at a time.
//!
//! | bytes | content |
//! |---|---|
//! | 18 | `conclave snapshot` and a line feed |
//! | 4 | [`FORMAT`], little endian |
//! | rest | records, each a length (u32 little endian) and that many bytes |
//!
//! | records, in this order | how many | content |
//! |---|---|---|
//! | target | 1 | header and certificate, as a [`TransferTarget`](conclave_protocol::transfer_target::TransferTarget), wire; checksum |
//! | ends of epochs | one for each epoch below the header's `next_epoch` | [`EpochEnd`](conclave_protocol::message::EpochEnd), wire; checksum |
//! | block | 1 where replicas sign nothing, otherwise none | [`StoredBlock`](crate::blocks::StoredBlock), wire; checksum |
//! | nodes of the trie, each before its children | as the nodes above say | [`Node`](conclave_protocol::state_trie::Node), as it is stored |
//! | rows, by table and key | as the top node says | table u8, key length u32, key, value |
//!
//! A checksum is `digest("snapshot-record", [the bytes before it])`. It finds damage in what no signature covers.
//!
//! The certificate proves the root, and each node its children. But the trie lists the rows in the order of their
//! hashes, and to sort either list would take memory or disk in proportion to the state. So the reader compares the two
//! as sets: it adds up a keyed hash of each leaf, and of each row, under a key that the file's author cannot know (Clarke
//! et al., "Incremental Multiset Hash Functions", 2003). A row is therefore proven only when the whole file has been read.

mod error;
mod format;
mod reader;
mod restore;
#[cfg(test)]
mod tests;
mod writer;

pub use error::SnapshotError;
pub use format::FORMAT;
pub use reader::{SnapshotPart, Summary, read};
pub use restore::restore;
pub use writer::{Chunks, SnapshotWriter, of_replay};
