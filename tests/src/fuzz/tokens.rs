//! Token files, as a fence reads them.

use super::corpus::{CLIENT, Maker, genesis, key};
use super::{FuzzTarget, FuzzVerdict};
use conclave_protocol::kv::call::{
    Call, Entry, Implied, LeaseId, OpResult, PutResult, RangeResult, Reply, Response, Revision,
    TxnResult,
};
use conclave_protocol::lock::{Claim, Fence, TokenFile};
use conclave_protocol::types::Sequence;

const LOCK: &[u8] = b"jobs";
const TOKEN: Revision = Revision(7);
const CREATE_HEIGHT: u64 = 1;

/// Only the seeds may pass the fence, however their JSON is laid out.
pub(super) fn target(maker: &Maker) -> FuzzTarget {
    let (seeds, fence) = (seeds(maker), Fence::new(genesis(), LOCK, Revision(0)));
    let corpus = seeds.iter().map(|file| file.to_json().into_bytes()).collect();
    let target = FuzzTarget::new("token-file", corpus, move |input| {
        if fence.verify(input).is_err() {
            return FuzzVerdict::Refused;
        }
        let file = TokenFile::from_json(&String::from_utf8_lossy(input)).ok().flatten();
        assert!(file.is_some_and(|it| seeds.contains(&it)), "a fence admits an altered token");
        FuzzVerdict::Taken
    });
    // Each input hashes the genesis and decompresses its keys, which allocates.
    FuzzTarget { text: true, allocates_freely: true, ..target }
}

/// A file with one receipt, and one with two.
fn seeds(maker: &Maker) -> [TokenFile; 2] {
    let claim = Claim::new(LOCK, LeaseId(1));
    let range = |entries: Vec<Entry>| {
        OpResult::Range(RangeResult { count: entries.len() as u64, entries, more: false })
    };
    let entry = Entry { key: claim.key().to_vec(), create_revision: TOKEN, ..Entry::default() };
    let receipt = |height, call: Call, mut results: Vec<OpResult>| {
        results.extend(vec![range(vec![entry.clone()]); 2]);
        let response = Response::Op(OpResult::Txn(TxnResult { succeeded: true, results }));
        let stamp = CREATE_HEIGHT.to_le_bytes().to_vec();
        let implied = Implied { removed: Vec::new(), kept: vec![stamp.into()] };
        let answer = implied.result(&Ok(Reply { revision: TOKEN, response }));
        maker.receipt_for(maker.request_for(height, call.encode()), answer, Sequence(height))
    };
    let put = OpResult::Put(PutResult { version: 1, previous: None });
    let created = receipt(CREATE_HEIGHT, claim.enqueue(b""), vec![range(Vec::new()), put]);
    let inspected = receipt(9, claim.inspect(TOKEN), vec![range(Vec::new())]);
    [created.clone(), inspected].map(|held| {
        TokenFile::try_sign(created.clone(), held, &key(CLIENT)).expect("the key is not external")
    })
}
