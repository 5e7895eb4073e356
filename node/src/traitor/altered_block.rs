//! An administrator who edits a block on the disk of a stopped replica.

use conclave_config::home::node_config::NodeHome;
use conclave_ledger::storage::{Durability, Storage as _, TableReader as _, WriteBatch};
use conclave_protocol::table::Table;
use std::error::Error;

use crate::storage::{Kind, RocksStorage, SharedResources};

/// Replaces the first `old` in the requests of a block by `new`. The change goes through RocksDB, whose checksums
/// therefore stay valid.
///
/// # Errors
/// If the texts are empty or differ in length, the ledger cannot be opened or written, or the block lacks `old`.
pub fn alter_block(
    home: &NodeHome,
    height: u64,
    old: &[u8],
    new: &[u8],
) -> Result<(), Box<dyn Error>> {
    if old.is_empty() || old.len() != new.len() {
        return Err("both texts must have the same length, of at least one byte".into());
    }
    let (path, key) = (Kind::Ledger.directory(&home.config.data), height.to_be_bytes());
    let ledger =
        RocksStorage::open(Kind::Ledger, &path, &home.cluster, &SharedResources::default())?;
    let mut body = ledger.get(Table::Bodies, &key)?.ok_or("the ledger has no such block")?;
    let at = body.windows(old.len()).position(|window| window == old);
    let at = at.ok_or("the block does not contain this text")?;
    body[at..at + new.len()].copy_from_slice(new);
    let mut batch = WriteBatch::default();
    batch.put(Table::Bodies, key, body);
    ledger.write(batch, Durability::Synced)?;
    Ok(ledger.flush()?)
}
