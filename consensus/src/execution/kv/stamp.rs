//! The stamp on the result of a call that could prove a fencing token, from cluster version 3 on.
//!
//! No header names the cluster's version, and whoever presents a receipt can leave out anything that stands beside it.
//! So the result itself tells a fence that the holder's signature is required. The stamp is the height of the block that
//! created the claim's key, which also tells the fence whose attestations prove that creation.
//!
//! It follows the last of the [kept values](Implied::kept). Earlier releases take one of those for each put that names no
//! value, and ignore the rest. No client can add or remove a stamp, since its request fixes the number of such puts.
//!
//! | bytes | content                                                              |
//! |-------|----------------------------------------------------------------------|
//! | 8     | the height, least significant byte first; 0 if the key does not exist |

use super::call::{Op, OpResult, SortBy};
use super::{Implied, Row};
use crate::common::rules::Rules;
use crate::common::types::Sequence;
use crate::execution::registry::has_stored_switch;
use crate::execution::state_machine::StateView;
use crate::execution::storage::{StorageError, Table};
use conclave_crypto::mistake;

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

/// The height in the stamp of a result, if it has one.
pub(crate) fn read(implied: &Implied, op: &Op, result: &OpResult) -> Option<Sequence> {
    let ran = op.ran(result);
    let keeping = ran.iter().filter(|(op, _)| matches!(op, Op::Put(put) if put.value.is_none()));
    let stamp = implied.kept.get(keeping.count())?;
    // Bytes of another length still count as a stamp, which no block matches.
    Some(Sequence(stamp.as_slice().try_into().map_or(0, u64::from_le_bytes)))
}

/// The key that a transaction read last, if it read the oldest key of a range just before. This has to cover every call
/// that a fence takes for a claim.
fn claimed_key<'a>(op: &'a Op, result: &OpResult) -> Option<&'a [u8]> {
    let (Op::Txn(txn), OpResult::Txn(ran)) = (op, result) else { return None };
    let [.., Op::Range(oldest), Op::Range(own)] = txn.branch(ran.succeeded) else { return None };
    own.keys.single().filter(|_| oldest.sort_by == SortBy::CreateRevision && oldest.limit == 1)
}
