//! The segments of an archive, of a cluster that signs nothing. They are made here as the manual describes their bytes.

use super::corpus::{NOW, key};
use super::snapshots::unsigned_genesis;
use super::{FuzzTarget, FuzzVerdict};
use conclave_archive::Segment;
use conclave_crypto::digest::digest;
use conclave_ledger::executor::Executor;
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::decision::Committed;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Batch, Request, RequestBody, SignedRequest};
use conclave_protocol::state_proof::RowName;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use conclave_protocol::wire;
use std::sync::Arc;

/// The height of the seed's last block. Its first is 1.
const LAST: u64 = 2;

/// Changes whole objects, and so their heads and their compression.
pub(super) fn objects() -> FuzzTarget {
    let genesis = unsigned_genesis();
    let target =
        FuzzTarget::new("segment", vec![object(&seed(&genesis), &genesis)], reader(&genesis));
    let sign = |input: &[u8]| Some(with_checksum(input.split_last_chunk::<32>()?.0));
    FuzzTarget { sign: Some(Box::new(sign)), ..target }
}

/// Changes the records before they are compressed.
pub(super) fn contents() -> FuzzTarget {
    let genesis = unsigned_genesis();
    let read = reader(&genesis);
    FuzzTarget::new("segment-content", vec![seed(&genesis)], move |input| {
        read(&object(input, &genesis))
    })
}

fn reader(genesis: &Genesis) -> impl Fn(&[u8]) -> FuzzVerdict + use<> {
    let members = EpochChain::new(genesis).expect("its keys are usable");
    move |input| match Segment::decode(input, &members.cluster(), Sequence(1))
        .and_then(|it| it.prove(&members))
    {
        Ok(_) => FuzzVerdict::Taken,
        Err(_) => FuzzVerdict::Refused,
    }
}

fn seed(genesis: &Genesis) -> Vec<u8> {
    let storage = Arc::new(MemoryStorage::new());
    let mut executor =
        Executor::open(storage, KeyValueStore, genesis, ReplicaId(0), Arc::new(key(0)))
            .expect("an empty storage");
    let mut content = Vec::new();
    let mut record = |kind, bytes: Vec<u8>| {
        content.extend([&[kind][..], &(bytes.len() as u32).to_le_bytes(), &bytes].concat())
    };
    for sequence in (1..=LAST).map(Sequence) {
        let body = RequestBody::OpenSession { opened: sequence.0, close: None, nonce: [7; 16] };
        let request = SignedRequest::sign(
            &Request { client: key(1).public(), body },
            &key(1),
            &genesis.cluster(),
        );
        let batch = Arc::new(Batch::new(NOW, false, None, vec![Arc::new(request)]));
        executor
            .execute(Committed { sequence, epoch: Epoch(0), batch, proof: vec![1; 8] })
            .expect("memory does not fail");
        record(
            0,
            executor.reader().block(sequence).ok().flatten().expect("it was executed").encode(),
        );
    }
    let (target, state) = executor.state_to_save().ok().flatten().expect("any state can be saved");
    record(2, wire::encode(&target));
    let row = state.prove_row(&RowName::LowestAnchor).expect("memory does not fail");
    record(3, wire::encode(&(RowName::LowestAnchor, row)));
    record(4, wire::encode(&state.prove_event_prefixes().expect("memory does not fail")));
    content
}

fn object(content: &[u8], genesis: &Genesis) -> Vec<u8> {
    let head = wire::encode(&(1_u32, genesis.cluster(), 1_u64, LAST, content.len() as u32));
    with_checksum(
        &[&b"conclave segment\n"[..], &head, &lz4_flex::block::compress(content)].concat(),
    )
}

fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [bytes, digest("archive-object", &[bytes]).as_bytes()].concat()
}
