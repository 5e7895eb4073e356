//! Calls and their results, whose decoders are written by hand.

use super::FuzzVerdict;
use conclave_protocol::kv::Relation;
use conclave_protocol::kv::call::{
    Call, CallError, Compare, Delete, Entry, Implied, KeyRange, LeaseCall, LeaseId, Op, OpResult,
    Put, PutResult, Range, RangeResult, Reply, Response, Revision, Target, Txn, TxnResult,
};

pub(super) fn calls() -> Vec<Vec<u8>> {
    let keys = KeyRange::prefix("k/");
    let compare =
        Compare { keys: keys.clone(), relation: Relation::Less, target: Target::ModRevision(7) };
    let then: Vec<Op> = vec![Put::new("k", "v").into(), Delete::new(keys.clone()).into()];
    let inner = Txn { compares: vec![compare], then, otherwise: vec![Range::new(keys).into()] };
    let nested = Txn { otherwise: vec![inner.clone().into()], ..inner };
    let renewal = Call::Lease(LeaseCall::Renew(vec![LeaseId(1), LeaseId(2)]));
    [Call::Barrier, nested.into(), Call::Compact(Revision(3)), renewal].map(|it| it.encode()).into()
}

pub(super) fn call_verdict(input: &[u8]) -> FuzzVerdict {
    Call::decode(input).map_or(FuzzVerdict::Refused, |call| FuzzVerdict::Accepted(call.encode()))
}

pub(super) fn results() -> Vec<Vec<u8>> {
    let entry = Entry { key: b"k".to_vec(), lease: Some(LeaseId(1)), ..Entry::default() };
    let range = OpResult::Range(RangeResult { entries: vec![entry.clone()], more: true, count: 2 });
    let put = OpResult::Put(PutResult { version: 2, previous: Some(entry) });
    let txn = |results| OpResult::Txn(TxnResult { succeeded: true, results });
    let response = Response::Op(txn(vec![range, txn(vec![put])]));
    let implied = Implied { removed: vec![b"j".to_vec().into()], kept: vec![b"v".to_vec().into()] };
    vec![
        implied.result(&Ok(Reply { revision: Revision(9), response })),
        Reply::encode(&Err(CallError::Compacted { oldest: Revision(4) })),
    ]
}

pub(super) fn result_verdict(input: &[u8]) -> FuzzVerdict {
    let Some(implied) = Implied::of(input) else { return FuzzVerdict::Refused };
    Reply::decode(input)
        .map_or(FuzzVerdict::Refused, |result| FuzzVerdict::Accepted(implied.result(&result)))
}
