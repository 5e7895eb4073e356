//! The state after an earlier block, such as the last one before a fork.

use super::journal_tail::Ledger;
use super::{Home, height, scratch, unreadable};
use crate::commands::CommandError;
use crate::machine;
use crate::storage::{Kind, RocksStorage};
use conclave_config::ExitCode;
use conclave_ledger::blocks::{lowest, stored_block};
use conclave_ledger::own_snapshot::OwnSnapshot;
use conclave_protocol::types::Sequence;
use std::path::Path;
use std::sync::Arc;

/// Executes the blocks up to `last` again in this directory, from the ledger's own snapshot or else from the genesis.
pub(super) fn state_after(
    home: &Home,
    ledger: &Ledger,
    last: Sequence,
    directory: &Path,
) -> Result<Arc<RocksStorage>, CommandError> {
    let invalid = |message: String| CommandError::new(ExitCode::InvalidInput, message);
    let damaged = |at, why| {
        CommandError::new(ExitCode::Error, format!("block {at} cannot be executed again: {why}"))
    };
    let (first, tip) = (lowest(ledger).map_err(unreadable)?, height(ledger).map_err(unreadable)?);
    if last > tip {
        return Err(invalid(format!("the ledger has no block {last}; it ends at {tip}")));
    }
    let state = RocksStorage::create(
        Kind::Ledger,
        &directory.join("state"),
        &home.genesis.cluster(),
        &home.resources,
    );
    let state = Arc::new(state.map_err(scratch::refused)?);
    let mut replay = machine::replay_keeping_blocks(Arc::clone(&state), &home.genesis)
        .map_err(scratch::refused)?;
    if let Some((target, rows)) =
        OwnSnapshot::open(ledger).map_err(unreadable)?.filter(|(it, _)| it.height() <= last)
        && !replay.begin_at(&target, &*rows.tables).map_err(scratch::refused)?
    {
        return Err(damaged(target.height(), "its snapshot is damaged".to_owned()));
    }
    if replay.height() < last && replay.height().next() < first {
        return Err(invalid(format!(
            "the ledger begins with block {first}, and has no snapshot that leads to block {last}"
        )));
    }
    while replay.height() < last {
        let block = stored_block(ledger, replay.height().next()).map_err(unreadable)?;
        if let Some(why) = replay.execute(&block, None).map_err(scratch::refused)? {
            return Err(damaged(block.header.height, why));
        }
    }
    Ok(state)
}
