//! `ledger verify`: checks everything in a ledger against what the genesis proves.

use super::journal_tail::Reach;
use super::start::StartingState;
use super::state_export::AWAITS_CERTIFIED_STATE;
use super::{Doubt, Home, Output, exit_code, height, in_use, print, scratch};
use crate::commands::{ACCEPT_INCOMPLETE, CommandError, tell};
use crate::journal;
use crate::storage::{Kind, Layered, OpenError, RocksStorage};
use conclave_config::ExitCode;
use conclave_ledger::blocks::awaits_certified_state;
use conclave_ledger::own_snapshot::OwnSnapshot;
use conclave_ledger::storage::{Storage as _, TableReader};
use conclave_ledger::verification::{Verified, execute_again, verify};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use serde_json::json;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

/// Rows read at once while every table is read through.
const ROWS_PER_READ: usize = 512;

/// Checks the ledger and prints what was found.
pub(super) fn run(
    home: &Home,
    snapshot: Option<&Path>,
    accept_incomplete: bool,
    output: Output,
    out: &mut impl Write,
) -> Result<ExitCode, CommandError> {
    let found = check(home, snapshot)?;
    if found.bad.is_some()
        && !home.is_running
        && let Some(error) = in_use(&home.path(Kind::Ledger))
    {
        return Err(error);
    }
    let (first_bad, reason) = found.bad.map_or((None, None), |(bad, why)| (bad, Some(why)));
    let is_incomplete = reason.is_none() && found.only_stored > 0;
    let ok = (!is_incomplete).then_some(reason.is_none());
    let unchecked = || {
        format!(
            "the results of the last {} blocks were not checked, because no checkpoint certifies them and they could not be \
             executed again; try --snapshot, or {ACCEPT_INCOMPLETE}",
            found.only_stored
        )
    };
    let reason = reason.or_else(|| is_incomplete.then(unchecked));
    let mut facts = vec![
        ("height", json!(found.height.0)),
        ("blocks_checked", json!(found.blocks_checked)),
        ("ok", json!(ok)),
        ("first_bad_height", json!(first_bad.map(|height| height.0))),
        ("reason", json!(reason)),
        ("certified_height", json!(found.certified.0)),
        ("executed_again_height", json!(found.executed_again.0)),
        ("only_stored_blocks", json!(found.only_stored)),
    ];
    if let Some(first) = found.certified_first {
        facts.push(("certified_first_block", json!(first.0)));
    }
    if let Some((first, snapshot)) = found.began {
        facts.push(("first_block", json!(first)));
        facts.push(("snapshot_height", json!(snapshot)));
    }
    facts.extend(Reach::facts(found.reach));
    print(out, output, facts)?;
    Ok(exit_code(ok, accept_incomplete))
}

/// The findings that are printed.
#[derive(Default)]
struct VerifyFindings {
    height: Sequence,
    blocks_checked: u64,
    certified_first: Option<Sequence>,
    /// The first block that was checked, and the height of the snapshot that stands for older blocks, if one does.
    began: Option<(Sequence, Sequence)>,
    certified: Sequence,
    executed_again: Sequence,
    only_stored: u64,
    reach: Option<Reach>,
    /// The first fault that was found, with its height if that is known.
    bad: Option<(Option<Sequence>, String)>,
}

impl From<Verified> for VerifyFindings {
    fn from(verified: Verified) -> Self {
        Self {
            only_stored: verified.only_stored(),
            certified: verified.certified,
            executed_again: verified.executed_again,
            height: verified.height,
            blocks_checked: verified.blocks_checked,
            certified_first: verified.certified_first,
            began: None,
            reach: None,
            bad: verified.bad.map(|(height, reason)| (Some(height), reason)),
        }
    }
}

fn check(home: &Home, snapshot: Option<&Path>) -> Result<VerifyFindings, CommandError> {
    let storage = match home.ledger() {
        Err(CommandError::Open(OpenError::Corrupt { reason, .. })) => {
            return Ok(check_prefix(home, reason));
        }
        opened => opened?,
    };
    let mut found = check_ledger(home, &storage, snapshot)?;
    if found.bad.is_none() && !home.is_running {
        found.bad = behind_journal(home, found.height)?;
    }
    if found.bad.is_none() {
        let (reach, doubts) = home.extend(&Arc::new(Layered::over(storage)));
        doubts.iter().for_each(Doubt::warn);
        found.reach = reach;
    }
    Ok(found)
}

/// The first fault of a ledger by itself, whatever its journal says.
pub(in crate::commands) fn fault_of(
    home: &Home,
    storage: &RocksStorage,
) -> Result<Option<String>, CommandError> {
    Ok(check_ledger(home, storage, None)?.bad.map(|(_, reason)| reason))
}

fn check_ledger(
    home: &Home,
    storage: &RocksStorage,
    snapshot: Option<&Path>,
) -> Result<VerifyFindings, CommandError> {
    let held = height(storage);
    // A ledger that was never started holds nothing, and nothing in it can be wrong.
    if matches!(held, Ok(Sequence(0)))
        && storage.last(Table::Meta, None).is_ok_and(|row| row.is_none())
    {
        return Ok(VerifyFindings::default());
    }
    // Until the next start has finished the replacement, the state does not follow from the blocks.
    if awaits_certified_state(storage).is_ok_and(|awaits| awaits) {
        return Ok(VerifyFindings {
            height: held.unwrap_or_default(),
            bad: Some((None, AWAITS_CERTIFIED_STATE.to_owned())),
            ..VerifyFindings::default()
        });
    }
    let cluster = home.genesis.cluster();
    let certificate = |membership: &_, committed: &_| {
        home.protocol.verify_certificate(&cluster, membership, committed)
    };
    let mut verified = verify(storage, &home.genesis, &certificate);
    // If these rows cannot be read, `verify` has reported that.
    let own = OwnSnapshot::of(storage).unwrap_or_default().map(|own| own.height());
    let began = verified.as_ref().ok().map(|it| it.first).zip(own);
    let mut began = began.filter(|(first, own)| *first > Sequence(1) && first <= own);
    if let Ok(found) = &mut verified
        && found.ok()
        && (snapshot.is_some()
            || found.only_stored() > 0 && (found.first == Sequence(1) || began.is_some()))
    {
        let (_directory, mut replay) = scratch::create(&home.genesis, &home.resources)?;
        if let Some(file) = snapshot {
            let height = StartingState::of_file(file, &home.genesis, &mut replay)?.height();
            refuse_gap(height, found)?;
            began = Some((found.first, height));
        }
        if let Err(error) = execute_again(storage, found, &mut replay) {
            verified = Err(error);
        }
        if let Some(reason) = replay.why_lacking(replay.height().next()) {
            tell(&format!("warning: the blocks were not executed again: {reason}"));
        }
    }
    let mut found = match verified {
        Ok(verified) => VerifyFindings { began, ..VerifyFindings::from(verified) },
        Err(error) => VerifyFindings {
            height: held.unwrap_or_default(),
            bad: Some((None, error.to_string())),
            ..VerifyFindings::default()
        },
    };
    if found.bad.is_none() {
        let damage = read_through(storage).err();
        found.bad = damage.map(|error| (Some(found.height), error.to_string()));
    }
    Ok(found)
}

/// Refuses a snapshot of a height from which the ledger's blocks do not lead to its tip.
fn refuse_gap(snapshot: Sequence, ledger: &Verified) -> Result<(), CommandError> {
    let Verified { first, height, certified_first, .. } = *ledger;
    // Of the block of a transferred state the ledger may have only the header.
    let lowest = if certified_first == Some(first) { first } else { first.minus(1) };
    if (lowest..=height).contains(&snapshot) {
        return Ok(());
    }
    let message = format!(
        "the snapshot is of block {snapshot}, and this ledger needs one of a block from {lowest} to {height}"
    );
    Err(CommandError::new(ExitCode::InvalidInput, message))
}

/// Reads a ledger whose write-ahead log is damaged as far as the damage. The first lost block is
/// the one after the last that is left.
fn check_prefix(home: &Home, reason: String) -> VerifyFindings {
    let path = home.path(Kind::Ledger);
    let salvaged = RocksStorage::open_damaged(Kind::Ledger, &path, &home.resources);
    let left = salvaged.ok().and_then(|(storage, _)| height(&storage).ok());
    VerifyFindings {
        height: left.unwrap_or_default(),
        bad: Some((left.map(Sequence::next), reason)),
        ..VerifyFindings::default()
    }
}

/// Compares the ledger with its journal, which drops only the records of blocks that the ledger is
/// known to hold. A ledger that ends below these blocks has lost some that its own disk had,
/// although it looks whole.
fn behind_journal(
    home: &Home,
    height: Sequence,
) -> Result<Option<(Option<Sequence>, String)>, CommandError> {
    let promised = match journal::truncated(&home.path(Kind::Journal), &home.resources) {
        Ok(promised) => promised,
        // A lost journal says nothing of the ledger. The warning comes when its batches are looked for.
        Err(error) if error.lost() => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok((height < promised).then(|| {
        let reason = format!(
            "the ledger ends here, and its journal says that it held the blocks up to {promised}"
        );
        (Some(height.next()), reason)
    }))
}

/// Reads every row in two ways, so that each block of each file passes its checksum.
fn read_through(storage: &RocksStorage) -> Result<(), StorageError> {
    for table in Kind::Ledger.tables().iter().chain(Kind::Ledger.later_tables()) {
        let mut from = Vec::new();
        loop {
            let rows = storage.scan(*table, &from, None, ROWS_PER_READ)?;
            for (key, _) in &rows {
                // A look-up uses the filters, which a scan does not.
                if storage.get(*table, key)?.is_none() {
                    return Err(StorageError {
                        operation: "look-up",
                        location: table.name().to_owned(),
                        reason: "a row that a scan finds is not found by its key".to_owned(),
                    });
                }
            }
            let Some((last, _)) = rows.last().filter(|_| rows.len() == ROWS_PER_READ) else {
                break;
            };
            from.clone_from(last);
            from.push(0);
        }
    }
    Ok(())
}
