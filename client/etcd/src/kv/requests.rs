//! Checks etcd's requests on keys, and turns them into the store's operations.

use conclave_protocol::kv::Relation;
use conclave_protocol::kv::call::{
    self, Bounds, Delete, KeyRange, LeaseId, NESTING_MAX, Op, Put, PutLease, Range, Revision,
    SortBy, Target, Txn,
};
use tonic::{Code, Status};

use crate::messages::kv::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Operand, PutRequest, RangeRequest,
    Request, RequestOp, SortOrder, SortTarget, TxnRequest,
};
use crate::status::{
    EMPTY_KEY, INVALID_SORT, KEY_NOT_FOUND, LEASE_PROVIDED, TOO_MANY_OPS, VALUE_PROVIDED, own,
};

/// The most compares, and the most operations in a branch, as in etcd by default. A nested transaction may have as many
/// as those around it leave over.
pub(crate) const OPERATIONS_MAX: usize = 128;

pub(crate) fn range(request: RangeRequest) -> Result<Range, Status> {
    let keys = named_keys(request.key, request.range_end)?;
    let order = SortOrder::try_from(request.sort_order).map_err(|_| INVALID_SORT)?;
    let sort_by = match SortTarget::try_from(request.sort_target).map_err(|_| INVALID_SORT)? {
        SortTarget::Key => SortBy::Key,
        SortTarget::Version => SortBy::Version,
        SortTarget::Create => SortBy::CreateRevision,
        SortTarget::Mod => SortBy::ModRevision,
        SortTarget::Value => SortBy::Value,
    };
    Ok(Range {
        keys,
        revision: (request.revision > 0).then_some(Revision(request.revision.unsigned_abs())),
        limit: u64::try_from(request.limit).unwrap_or(0),
        sort_by,
        descending: order == SortOrder::Descend,
        keys_only: request.keys_only,
        count_only: request.count_only,
        created: bounds(request.min_create_revision, request.max_create_revision),
        modified: bounds(request.min_mod_revision, request.max_mod_revision),
    })
}

pub(crate) fn put(request: PutRequest) -> Result<Put, Status> {
    let PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = request;
    if key.is_empty() {
        return Err(EMPTY_KEY.into());
    }
    if ignore_value && !value.is_empty() {
        return Err(VALUE_PROVIDED.into());
    }
    let lease = match (lease_id(lease), ignore_lease) {
        (None, false) => PutLease::None,
        (None, true) => PutLease::Keep,
        (Some(lease), false) => PutLease::Attach(lease),
        (Some(_), true) => return Err(LEASE_PROVIDED.into()),
    };
    Ok(Put { key, value: (!ignore_value).then_some(value), lease, previous: prev_kv })
}

pub(crate) fn delete(request: DeleteRangeRequest) -> Result<Delete, Status> {
    Ok(Delete { keys: named_keys(request.key, request.range_end)?, previous: request.prev_kv })
}

pub(crate) fn txn(request: TxnRequest) -> Result<Txn, Status> {
    nested_txn(request, OPERATIONS_MAX, 1)
}

/// Whether a transaction has ranges, and only such as accept a stale result.
pub(crate) fn is_serializable(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure).peekable();
    ops.peek().is_some()
        && ops.all(|op| matches!(&op.request, Some(Request::Range(it)) if it.serializable))
}

/// The keys that etcd means by a key and the end of a range.
pub(crate) fn key_range(key: Vec<u8>, range_end: Vec<u8>) -> KeyRange {
    match range_end[..] {
        [] => KeyRange::key(key),
        [0] => KeyRange { from: key, to: None },
        _ => KeyRange { from: key, to: Some(range_end) },
    }
}

/// The lease that etcd means by a number.
pub(crate) fn lease_id(id: i64) -> Option<LeaseId> {
    (id != 0).then_some(LeaseId(id.cast_unsigned()))
}

fn named_keys(key: Vec<u8>, range_end: Vec<u8>) -> Result<KeyRange, Status> {
    if key.is_empty() { Err(EMPTY_KEY.into()) } else { Ok(key_range(key, range_end)) }
}

/// 0 is no bound. A negative bound lies below every key, as the revision 0 does.
fn bounds(min: i64, max: i64) -> Bounds {
    let bound = |number: i64| (number != 0).then(|| Revision(u64::try_from(number).unwrap_or(0)));
    Bounds { min: bound(min), max: bound(max) }
}

fn nested_txn(request: TxnRequest, operations_max: usize, depth: usize) -> Result<Txn, Status> {
    let TxnRequest { compare: compares, success, failure } = request;
    let longest = compares.len().max(success.len()).max(failure.len());
    if longest > operations_max || depth > NESTING_MAX {
        return Err(TOO_MANY_OPS.into());
    }
    let operation = |op: RequestOp| match op.request.ok_or(KEY_NOT_FOUND)? {
        Request::Range(request) => range(request).map(Op::Range),
        Request::Put(request) => put(request).map(Op::Put),
        Request::DeleteRange(request) => delete(request).map(Op::Delete),
        Request::Txn(request) => {
            nested_txn(request, operations_max - longest, depth + 1).map(Op::Txn)
        }
    };
    let branch = |ops: Vec<RequestOp>| ops.into_iter().map(operation).collect::<Result<_, _>>();
    Ok(Txn {
        compares: compares.into_iter().map(compare).collect::<Result<_, _>>()?,
        then: branch(success)?,
        otherwise: branch(failure)?,
    })
}

fn compare(compare: Compare) -> Result<call::Compare, Status> {
    let keys = named_keys(compare.key, compare.range_end)?;
    let unknown = |_| own(Code::InvalidArgument, "a compare has an unknown result or target");
    let relation = match CompareResult::try_from(compare.result).map_err(unknown)? {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    // An operand that is missing, or is meant for another target, counts as zero.
    let target = match (CompareTarget::try_from(compare.target).map_err(unknown)?, compare.operand)
    {
        (CompareTarget::Version, Some(Operand::Version(number))) => Target::Version(number),
        (CompareTarget::Version, _) => Target::Version(0),
        (CompareTarget::Create, Some(Operand::CreateRevision(at))) => Target::CreateRevision(at),
        (CompareTarget::Create, _) => Target::CreateRevision(0),
        (CompareTarget::Mod, Some(Operand::ModRevision(at))) => Target::ModRevision(at),
        (CompareTarget::Mod, _) => Target::ModRevision(0),
        (CompareTarget::Value, Some(Operand::Value(value))) => Target::Value(value),
        (CompareTarget::Value, _) => Target::Value(Vec::new()),
        (CompareTarget::Lease, Some(Operand::Lease(lease))) => Target::Lease(lease),
        (CompareTarget::Lease, _) => Target::Lease(0),
    };
    Ok(call::Compare { keys, relation, target })
}
