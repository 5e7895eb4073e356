//! Executing calls.
//!
//! A call runs in a layer of its own, which is dropped if the call is refused. It reads the present state only: the
//! changelog differs between replicas, so a result that depended on it would split the ledger.

mod ops;
mod stamp;
#[cfg(test)]
mod tests;

use super::budget::charged;
use crate::kv::{CallAbort, CallContext, Writer};
use crate::leases;
use crate::overlay::TransactionView;
use crate::revisions::Revisions;
use crate::state_machine::StateView;
use conclave_protocol::kv::call::{Call, CallError, Implied, Reply, Response, Revision};
use conclave_protocol::table::StorageError;

/// Executes the call in these operations, in a cluster that has switched, and returns its result.
///
/// # Errors
/// Only when the storage fails.
pub(crate) fn execute_call(
    view: &mut dyn StateView,
    context: &mut CallContext<'_>,
    operations: &[u8],
) -> Result<Vec<u8>, StorageError> {
    let mut layer = TransactionView::new(view);
    match run(&mut layer, context, operations) {
        Ok((implied, reply)) => {
            layer.commit();
            Ok(implied.result(&Ok(reply)))
        }
        Err(CallAbort::Refused(error)) => Ok(Reply::encode(&Err(error))),
        Err(CallAbort::Storage(error)) => Err(error),
    }
}

fn run(
    view: &mut dyn StateView,
    context: &mut CallContext<'_>,
    operations: &[u8],
) -> Result<(Implied, Reply), CallAbort> {
    let (call, offsets) = Call::decode_with_offsets(operations)?;
    call.check(context.request.client, context.request.limits)?;
    let mut writer = Writer::new(view, context.request.height);
    let before = writer.revisions()?.ok_or_else(Revisions::missing)?;
    let mut implied = Implied::default();
    let response = match &call {
        Call::Barrier => Response::Barrier { compacted: before.compacted },
        Call::Op(op) => {
            let result = ops::execute(&mut writer, context, &mut implied, before, op, &offsets)?;
            if let Some(stamp) = stamp::make(writer.view(), op, &result)? {
                implied.kept.push(charged(&stamp, &mut context.budget)?);
            }
            Response::Op(result)
        }
        Call::Compact(revision) => {
            compacted(before, *revision)?.store(writer.view());
            Response::Compacted
        }
        Call::Lease(call) => {
            let response = leases::execute(&mut writer, context, call)?;
            // As for a range delete, the block's answers bound the keys that its revocations remove.
            for key in writer.removed() {
                implied.removed.push(charged(key, &mut context.budget)?);
            }
            Response::Lease(response)
        }
    };
    let revision = writer.finish().unwrap_or(before.current);
    Ok((implied, Reply { revision, response }))
}

/// The revisions after a compaction, which has to move on from the last one.
fn compacted(before: Revisions, revision: Revision) -> Result<Revisions, CallError> {
    before.check(revision)?;
    if revision == before.compacted {
        return Err(CallError::Compacted { oldest: revision });
    }
    Ok(Revisions { compacted: revision, ..before })
}
