//! `ledger diff`: the first block or key in which two ledgers of one cluster differ.

use super::journal_tail::{Extension, Ledger};
use super::{Home, Output, exit_code, fork, height, print, unreadable};
use crate::commands::{ACCEPT_INCOMPLETE, CommandError, tell};
use conclave_config::ExitCode;
use conclave_ledger::blocks::{awaits_certified_state, damaged_row, floor};
use conclave_ledger::storage::{TableReader as _, first_difference};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

const NOT_COMPARED: &str = "the states were not compared, because the ledgers are too far apart or one is being replaced; no block \
    that both have differs, and `ledger verify` checks each state";

/// Where two ledgers differ first, or that this is not known.
enum Difference {
    Block(Sequence, &'static str),
    Key(Table, Vec<u8>),
    /// The common blocks are equal, and the states cannot be compared.
    Unknown,
}

/// Compares blocks up to the lower height, and the states at the higher one.
pub(super) fn run(
    home: &Home,
    other: &Home,
    evidence: Option<&Path>,
    accept_incomplete: bool,
    output: Output,
    out: &mut impl Write,
) -> Result<ExitCode, CommandError> {
    if home.genesis.cluster() != other.genesis.cluster() {
        let message = "the two homes belong to different clusters";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    }
    let (ours, theirs) = (home.decided_ledger()?, other.decided_ledger()?);
    let heights = (height(&*ours).map_err(unreadable)?, height(&*theirs).map_err(unreadable)?);
    let common = heights.0.min(heights.1);
    let forked = forked_blocks(&ours, &theirs, common).map_err(unreadable)?;
    let damage = |ledger: &Ledger| damaged_row(ledger).map_err(unreadable);
    let found = compare(home, [&ours, &theirs], heights)?;
    let same = match found {
        None => Some(true),
        Some(Difference::Unknown) => None,
        Some(Difference::Block(..) | Difference::Key(..)) => Some(false),
    };
    let (block, table, key, reason) = match &found {
        None => (Value::Null, Value::Null, Value::Null, Value::Null),
        Some(Difference::Unknown) => (
            Value::Null,
            Value::Null,
            Value::Null,
            json!(format!("{NOT_COMPARED}; {ACCEPT_INCOMPLETE}")),
        ),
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
        ("same", json!(same)),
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
    if let Some(last) = forked.last() {
        let may_go_on = *last == heights.1 && heights.0 > heights.1;
        if may_go_on {
            tell(
                "note: the other ledger ends within this one's branch; if it has grown since, compare with a newer copy",
            );
        }
        facts.push(("last_different_batch", json!((!may_go_on).then_some(last))));
    }
    if same == Some(false) && forked.is_empty() {
        // The first difference may only follow from the damage.
        for (name, ledger) in [("damaged_key", &ours), ("other_damaged_key", &theirs)] {
            facts.extend(
                damage(ledger)?.map(|(_, key)| (name, json!(String::from_utf8_lossy(&key)))),
            );
        }
    }
    if let Some(directory) = evidence {
        let (files, accused) = fork::write_evidence(home, [&ours, &theirs], &forked, directory)?;
        facts.push(("accused", json!(accused)));
        facts.extend((output == Output::Json).then(|| ("evidence", json!(files))));
    }
    print(out, output, facts)?;
    Ok(exit_code(same, accept_incomplete))
}

fn compare(
    home: &Home,
    [ours, theirs]: [&Arc<Ledger>; 2],
    heights: (Sequence, Sequence),
) -> Result<Option<Difference>, CommandError> {
    let (common, highest) = (heights.0.min(heights.1), heights.0.max(heights.1));
    // Certificates may differ: each replica holds the quorum that it heard first.
    for (table, what) in [(Table::Blocks, "header or results"), (Table::Bodies, "batches")] {
        if let Some(at) =
            first_block(ours, theirs, table, (Sequence(0), common)).map_err(unreadable)?
        {
            return Ok(Some(Difference::Block(at, what)));
        }
    }
    let (lower, higher) = if heights.0 < heights.1 { (ours, theirs) } else { (theirs, ours) };
    let is_replaced = |ledger: &Ledger| awaits_certified_state(ledger).map_err(unreadable);
    if is_replaced(ours)?
        || is_replaced(theirs)?
        || (common < highest
            && !Extension::of(home, Arc::clone(lower))?
                .follow(higher, highest)
                .map_err(unreadable)?)
    {
        return Ok(Some(Difference::Unknown));
    }
    for table in Table::REPLICATED {
        if let Some(key) =
            first_difference(&**ours, &**theirs, table, b"", None).map_err(unreadable)?
        {
            return Ok(Some(Difference::Key(table, key)));
        }
    }
    let followed =
        first_block(ours, theirs, Table::Blocks, (common, highest)).map_err(unreadable)?;
    Ok(followed.map(|at| Difference::Block(at, "header or results")))
}

/// The blocks up to `last` whose batches differ.
fn forked_blocks(
    ours: &Ledger,
    theirs: &Ledger,
    last: Sequence,
) -> Result<Vec<Sequence>, StorageError> {
    let (mut forked, mut first) = (Vec::new(), Sequence(0));
    while first <= last
        && let Some(at) = first_block(ours, theirs, Table::Bodies, (first, last))?
    {
        forked.push(at);
        first = at.next();
    }
    Ok(forked)
}

/// The first block from `first` to `last` whose rows in this table differ. After a state transfer or pruning a ledger lacks blocks, and
/// a block that only one side has does not count as a difference.
fn first_block(
    ours: &Ledger,
    theirs: &Ledger,
    table: Table,
    (first, last): (Sequence, Sequence),
) -> Result<Option<Sequence>, StorageError> {
    let (mut start, end) = (first.0.to_be_bytes().to_vec(), last.next().0.to_be_bytes());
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
