//! Setting a ledger aside, and deleting it once the replica has its blocks again.

use super::failed;
use crate::commands::CommandError;
use crate::commands::ledger::{Home, height, unreadable};
use crate::storage::place::{self, is_vacant};
use crate::storage::{Kind, OpenError, RocksStorage};
use conclave_config::ExitCode;
use conclave_ledger::blocks::{floor, header, lowest};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use std::fs;
use std::path::Path;

/// The blocks of a ledger that have no gap.
#[derive(Clone, Copy)]
struct Blocks {
    first: Sequence,
    last: Sequence,
}

pub(super) fn set_ledger_aside(home: &Home) -> Result<String, CommandError> {
    let path = home.path(Kind::Ledger);
    if is_vacant(&path).map_err(failed(&path))? {
        return Ok(format!("there is no ledger at {}", path.display()));
    }
    let aside = place::set_aside_within(&path).map_err(failed(&path))?;
    Ok(format!(
        "the ledger is in {}; `repair delete-old-ledgers` deletes it once the replica has its blocks",
        aside.display()
    ))
}

/// Deletes all ledgers that were set aside, or none.
pub(super) fn delete(home: &Home, force: bool) -> Result<String, CommandError> {
    let path = home.path(Kind::Ledger);
    let ledger = if is_vacant(&path).map_err(failed(&path))? { None } else { Some(home.ledger()?) };
    let last = ledger.as_ref().map(height).transpose().map_err(unreadable)?;
    let Some(ledger) = ledger.filter(|_| last > Some(Sequence(0))) else {
        let message = "the replica has no block, so an old ledger may be the last copy; let it catch up first";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    };
    let old = place::all_set_aside_within(&path).map_err(failed(&path))?;
    if !force {
        old.iter().try_for_each(|it| refuse_last_copy(home, it, &ledger))?;
    }
    old.iter().try_for_each(|it| fs::remove_dir_all(it).map_err(failed(it)))?;
    Ok(format!("old ledgers deleted: {}", old.len()))
}

fn refuse_last_copy(home: &Home, path: &Path, ledger: &RocksStorage) -> Result<(), CommandError> {
    let old = match RocksStorage::open_damaged(Kind::Ledger, path, &home.resources) {
        Err(OpenError::Missing { .. }) => return Ok(()),
        Err(OpenError::Corrupt { .. }) => None,
        opened => Some(opened?.0),
    };
    let (has, height) = match old.as_ref().and_then(|old| Some((old, Blocks::of(old).ok()?))) {
        Some((old, blocks)) => ("has", lacked(ledger, old, blocks)),
        // Damage may be why it was set aside, and RocksDB's tools may still read most of it.
        None => ("is damaged, but may have", first_gap(ledger)),
    };
    let Some(height) = height.map_err(unreadable)? else { return Ok(()) };
    Err(CommandError::new(
        ExitCode::InvalidInput,
        format!(
            "{} {has} block {height}, which the replica lacks, so it may be the last copy; wait in case a peer has the block, or add --force",
            path.display()
        ),
    ))
}

/// The first old block that this ledger neither has nor has pruned.
fn first_gap(ledger: &RocksStorage) -> Result<Option<Sequence>, StorageError> {
    let first = floor(ledger)?.max(Sequence(1));
    Ok((lowest(ledger)? > first).then_some(first))
}

/// A block of the old ledger that the present one neither has nor has pruned. Only batches are compared, since a rebuild
/// changes results.
fn lacked(
    ledger: &RocksStorage,
    old: &RocksStorage,
    blocks: Blocks,
) -> Result<Option<Sequence>, StorageError> {
    let (present, first) = (Blocks::of(ledger)?, blocks.first.max(floor(ledger)?));
    if first > blocks.last {
        return Ok(None);
    }
    if first < present.first {
        return Ok(Some(first));
    }
    let batch = |of| header(of, blocks.last).map(|it| it.map(|header| header.batch));
    let own = batch(ledger)?;
    Ok((own.is_none() || batch(old).is_ok_and(|old| old != own)).then_some(blocks.last))
}

impl Blocks {
    fn of(ledger: &RocksStorage) -> Result<Self, StorageError> {
        Ok(Self { first: lowest(ledger)?, last: height(ledger)? })
    }
}
