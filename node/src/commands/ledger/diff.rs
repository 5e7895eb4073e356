//! `ledger diff`: the first block or key in which two ledgers of one cluster differ.

use super::extended::Ledger;
use super::{Home, Output, fork, height, print, unreadable};
use crate::commands::CommandError;
use conclave_config::ExitCode;
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::ledger::floor;
use conclave_consensus::execution::storage::{
    StorageError, Table, TableReader as _, first_difference,
};
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;

/// Where two ledgers differ first.
enum Difference {
    Block(Sequence, &'static str),
    Key(Table, Vec<u8>),
}

/// Compares blocks up to the lower height, and the state where both stand at the same.
pub(super) fn run(
    home: &Home,
    other: &Home,
    evidence: Option<&Path>,
    output: Output,
    out: &mut impl Write,
) -> Result<ExitCode, CommandError> {
    if home.genesis.cluster() != other.genesis.cluster() {
        let message = "the two homes belong to different clusters";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    let (ours, theirs) = (home.decided_ledger()?, other.decided_ledger()?);
    let heights = (height(&*ours).map_err(unreadable)?, height(&*theirs).map_err(unreadable)?);
    let found = compare(&ours, &theirs, heights).map_err(unreadable)?;
    let (block, table, key, reason) = match &found {
        None => (Value::Null, Value::Null, Value::Null, Value::Null),
        Some(Difference::Block(at, what)) => (
            json!(at.0),
            Value::Null,
            Value::Null,
            json!(format!("the {what} of block {at} differ")),
        ),
        Some(Difference::Key(table, key)) => {
            let key = String::from_utf8_lossy(key).into_owned();
            let reason = format!("the key {key:?} of {} differs", table.name());
            (Value::Null, json!(table.name()), json!(key), json!(reason))
        }
    };
    let mut facts = vec![
        ("height", json!(heights.0.0)),
        ("other_height", json!(heights.1.0)),
        ("same", json!(found.is_none())),
        ("first_different_height", block),
        ("table", table),
        ("key", key),
        ("reason", reason),
    ];
    let floor =
        floor(&*ours).and_then(|ours| Ok(ours.max(floor(&*theirs)?))).map_err(unreadable)?;
    if floor > Sequence(1) {
        facts.push(("pruned_below", json!(floor)));
    }
    if let Some(directory) = evidence {
        let common = heights.0.min(heights.1);
        let (files, accused) =
            match first_block(&ours, &theirs, Table::Bodies, common).map_err(unreadable)? {
                Some(at) => fork::write_evidence(home, [&ours, &theirs], at, directory)?,
                None => (Vec::new(), "nobody, because no block has different batches".to_owned()),
            };
        facts.push(("accused", json!(accused)));
        facts.extend((output == Output::Json).then(|| ("evidence", json!(files))));
    }
    print(out, output, facts)?;
    Ok(if found.is_none() { ExitCode::Ok } else { ExitCode::Error })
}

fn compare(
    ours: &Ledger,
    theirs: &Ledger,
    heights: (Sequence, Sequence),
) -> Result<Option<Difference>, StorageError> {
    let common = heights.0.min(heights.1);
    // Certificates may differ: each replica holds the quorum that it heard first.
    for (table, what) in [(Table::Blocks, "header or results"), (Table::Bodies, "batches")] {
        if let Some(at) = first_block(ours, theirs, table, common)? {
            return Ok(Some(Difference::Block(at, what)));
        }
    }
    if heights.0 != heights.1 {
        return Ok(None);
    }
    for table in Table::REPLICATED {
        if let Some(key) = first_difference(ours, theirs, table, b"", None)? {
            return Ok(Some(Difference::Key(table, key)));
        }
    }
    Ok(None)
}

/// The first block up to `last` whose rows in this table differ. After a state transfer or pruning a ledger lacks blocks, and
/// a block that only one side has does not count as a difference.
fn first_block(
    ours: &Ledger,
    theirs: &Ledger,
    table: Table,
    last: Sequence,
) -> Result<Option<Sequence>, StorageError> {
    let (mut start, end) = (Vec::new(), last.next().0.to_be_bytes());
    while let Some(key) = first_difference(ours, theirs, table, &start, Some(&end))? {
        let held = [ours.get(table, &key)?.is_some(), theirs.get(table, &key)?.is_some()];
        if held == [true; 2] {
            return Ok(Some(
                key.first_chunk().map_or(last, |at| Sequence(u64::from_be_bytes(*at))),
            ));
        }
        let lacking = if held[0] { theirs } else { ours };
        let Some((next, _)) = lacking.scan(table, &key, Some(&end), 1)?.pop() else { break };
        start = next;
    }
    Ok(None)
}
