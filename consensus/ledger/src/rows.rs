//! Decodes the rows that the ledger wrote, and reports those that are damaged.

use crate::storage::Storage;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::wire;
use data_encoding::HEXLOWER;
use serde::de::DeserializeOwned;

/// Reads and decodes one row.
pub fn read<T: DeserializeOwned, S: Storage>(
    storage: &S,
    table: Table,
    key: &[u8],
) -> Result<Option<T>, StorageError> {
    storage.get(table, key)?.map(|bytes| parse(table, key, &bytes)).transpose()
}

/// Decodes a row that we wrote. Rows may be larger than a frame, for a block has many results.
pub fn parse<T: DeserializeOwned>(
    table: Table,
    key: &[u8],
    bytes: &[u8],
) -> Result<T, StorageError> {
    wire::decode_stored(bytes).map_err(|error| damaged(table, key, &error.to_string()))
}

pub(crate) fn damaged(table: Table, key: &[u8], reason: &str) -> StorageError {
    let location = format!("{}/{}", table.name(), HEXLOWER.encode_display(key));
    StorageError { operation: "decode", location, reason: reason.to_owned() }
}
