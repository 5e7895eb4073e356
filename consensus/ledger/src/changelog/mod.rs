//! The changelog: this replica's record of the recent changes of keys, from which it serves watches and reads of past
//! revisions.
//!
//! Execution gathers a block's changes in a [`Recording`](crate::recording::Recording). The `Log` adds them to the block's own write batch, and
//! drops old ones. Readers get a block's [`BlockChanges`] from the executor, or from the storage by [`next`].
//!
//! The changelog is local. No root covers it, a replica that installs a state has none below that state, and execution
//! never reads it. But all replicas that have a block's changes have the same ones.
//!
//! A block that takes revisions has up to two rows in [`Table::Changelog`], and the blocks there have no gap between them:
//!
//! | key                                    | value                                                                                             |
//! |----------------------------------------|---------------------------------------------------------------------------------------------------|
//! | its last revision (8, big endian), 0   | a `Header`, then each [`RecordedChange`](crate::recording::RecordedChange) in order; both in wire |
//! | its last revision (8, big endian), 1   | the rows of the store that it replaced, one after the other                                       |
//!
//! A change refers to its value in the block's batch, so that only a replaced value is stored once more. The block that
//! switches the cluster has a header without changes, for the first revision.

mod log;
mod reader;
#[cfg(test)]
mod tests;

pub(crate) use log::Log;
pub use reader::{BlockChanges, ReadError, next, oldest};

use crate::rows::damaged;
use crate::storage::TableReader;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;

/// The beginning of a block's list of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    height: Sequence,
    /// The revision before the block.
    after: Revision,
    /// The revision after it.
    last: Revision,
    /// The size of all blocks that this changelog took before this one, dropped or not.
    start: Size,
    /// The same with this block.
    end: Size,
}

/// The size of a sequence of blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Size {
    changes: u64,
    bytes: u64,
}

fn changes_key(last: Revision) -> [u8; 9] {
    let mut key = [0; 9];
    key[..8].copy_from_slice(&last.0.to_be_bytes());
    key
}

fn replaced_key(last: Revision) -> [u8; 9] {
    let mut key = changes_key(last);
    key[8] = 1;
    key
}

/// Finds the first block that ends at this revision or later, and passes its header and its encoded changes to `read`.
fn find<T>(
    state: &(impl TableReader + ?Sized),
    revision: Revision,
    read: impl Fn(Header, &[u8]) -> Result<T, StorageError>,
) -> Result<Option<T>, StorageError> {
    let mut found = None;
    state.visit(Table::Changelog, &changes_key(revision), None, &mut |_, mut row| {
        found = Some(take(&mut row).and_then(|header| read(header, row)));
        ControlFlow::Break(())
    })?;
    found.transpose()
}

/// The header of the first block that ends at this revision or later.
fn find_header(
    state: &(impl TableReader + ?Sized),
    revision: Revision,
) -> Result<Option<Header>, StorageError> {
    find(state, revision, |header, _| Ok(header))
}

/// Decodes the value with which these bytes begin, and moves past it.
fn take<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, StorageError> {
    let (value, rest) = wire::decode_first(bytes, usize::MAX)
        .map_err(|error| damaged(Table::Changelog, b"", &error.to_string()))?;
    *bytes = rest;
    Ok(value)
}
