//! Receipts of version 3 and the proofs of rows in them. The seeds are test vectors, so that a changed input gets past
//! the signatures.

use super::{FuzzTarget, FuzzVerdict};
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::AnyReceipt;
use conclave_protocol::state_proof::{RowName, RowProof, StateProof};
use conclave_protocol::wire;
use std::path::Path;

const ATTESTED: &str = include_str!("../../vectors/valid/attested.json");

const SEEDS: [&str; 5] = [
    ATTESTED,
    include_str!("../../vectors/valid/anchor.json"),
    include_str!("../../vectors/valid/second-call.json"),
    include_str!("../../vectors/valid/value.json"),
    include_str!("../../vectors/valid/absence.json"),
];

pub(super) fn receipts() -> FuzzTarget {
    let genesis = genesis();
    let target = FuzzTarget::new("receipt-version-3", SEEDS.map(Vec::from).into(), move |input| {
        let receipt = str::from_utf8(input).ok().and_then(|text| AnyReceipt::from_json(text).ok());
        match receipt.map(|it| it.verify(&genesis, &[])) {
            Some(Ok(_)) => FuzzVerdict::Taken,
            Some(Err(_)) | None => FuzzVerdict::Refused,
        }
    });
    FuzzTarget { text: true, allocates_freely: true, ..target }
}

/// A row has exactly one proof, so any other input that verifies is a fault.
pub(super) fn rows() -> FuzzTarget {
    let (name, proof) = state_proof();
    let chain = EpochChain::new(&genesis()).expect("the keys are usable");
    let checkpoint = proof.checkpoint.prove(&chain).expect("it is of the first members");
    let seed = wire::encode(&proof.rows[0]);
    FuzzTarget::new("row-proof", vec![seed.clone()], move |input| {
        match wire::decode::<RowProof>(input, wire::FRAME_BYTES_MAX) {
            Ok(row) if row.verify(&checkpoint, &name).is_ok() => {
                FuzzVerdict::Accepted(seed.clone())
            }
            Ok(_) | Err(_) => FuzzVerdict::Refused,
        }
    })
}

/// A true proof of one row.
pub(super) fn state_proof() -> (RowName, StateProof) {
    let Ok(AnyReceipt::Certified(it)) = AnyReceipt::from_json(ATTESTED) else {
        unreachable!("the vector has version 3")
    };
    let name = RowName::Client(it.receipt.request.key().client);
    (name, StateProof { checkpoint: it.checkpoint, rows: it.rows.into_values().collect() })
}

fn genesis() -> Genesis {
    let text = include_str!("../../vectors/genesis.toml");
    conclave_config::genesis::parse(Path::new("genesis.toml"), text).expect("it is valid")
}
