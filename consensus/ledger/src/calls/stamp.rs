//! Makes the [stamp](conclave_protocol::kv::stamp) on the result of a call that could prove a fencing token.

use crate::registry::has_stored_switch;
use crate::state_machine::StateView;
use conclave_crypto::mistake;
use conclave_protocol::kv::Row;
use conclave_protocol::kv::call::{Op, OpResult, SortBy};
use conclave_protocol::rules::Rules;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;

/// The stamp for the result of an operation that has just run, if it needs one.
pub(super) fn make(
    view: &dyn StateView,
    op: &Op,
    result: &OpResult,
) -> Result<Option<[u8; 8]>, StorageError> {
    let Some(key) = claimed_key(op, result) else { return Ok(None) };
    if !has_stored_switch(view, Rules::since(|it| it.stamps_claims))?
        || mistake!("claim-without-stamp")
    {
        return Ok(None);
    }
    let mut created = Ok(Sequence(0));
    view.inspect(Table::Store, key, &mut |row| {
        created = Row::parse(row).map(|row| row.create_height);
    })?;
    Ok(Some(created?.0.to_le_bytes()))
}

/// The key that a transaction read last, if it read the oldest key of a range just before. This has to cover every call
/// that a fence takes for a claim.
fn claimed_key<'a>(op: &'a Op, result: &OpResult) -> Option<&'a [u8]> {
    let (Op::Txn(txn), OpResult::Txn(ran)) = (op, result) else { return None };
    let [.., Op::Range(oldest), Op::Range(own)] = txn.branch(ran.succeeded) else { return None };
    own.keys.single().filter(|_| oldest.sort_by == SortBy::CreateRevision && oldest.limit == 1)
}
