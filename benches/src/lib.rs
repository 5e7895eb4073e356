//! Code that the micro-benchmarks share: requests and batches of the sizes that the cluster benchmark sends.
//!
//! [`request`] makes a [`SignedRequest`], and [`batch`] a [`Batch`] of them.
//!
//! Run all with `make bench`, one with `make bench BENCH=engine`. They are built with the profile
//! `production`, like all that is measured.
//!
//! [`compare`] measures whole clusters, for `make compare`: its `Plan` lists the cases, and its `Figures` hold the results.
//! [`interfaces`] times single uses of each feature.
//!
//! This crate is internal to Conclave, and changes freely between releases.

pub mod compare;
pub mod interfaces;

use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::message::{Batch, Request, RequestBody, SignedRequest};
use conclave_protocol::types::{RequestNumber, SessionId, Timestamp};
use conclave_protocol::wire;
use std::sync::Arc;

/// A signed put of a value of `bytes` bytes, the `number`th of session 1, for the cluster
/// [`Digest::ZERO`].
#[must_use]
pub fn request(key: &SecretKey, number: u64, bytes: usize) -> SignedRequest {
    put(key, SessionId(1), number, bytes, &Digest::ZERO)
}

/// A signed put in a session of a cluster. Keys repeat after 100,000 numbers.
#[must_use]
pub fn put(
    key: &SecretKey,
    session: SessionId,
    number: u64,
    bytes: usize,
    cluster: &Digest,
) -> SignedRequest {
    let name = format!("bench/{:06}", number % 100_000);
    let put = Operation::Put { key: name.into_bytes(), value: vec![b'v'; bytes] };
    let transaction = Transaction { then: vec![put], ..Transaction::default() };
    let body = RequestBody::Submit {
        session,
        number: RequestNumber(number),
        acknowledged: RequestNumber(number.saturating_sub(1024)),
        operations: wire::encode(&transaction),
    };
    SignedRequest::sign(&Request { client: key.public(), body }, key, cluster)
}

/// A batch of `count` signed puts of `bytes` bytes each.
#[must_use]
pub fn batch(key: &SecretKey, count: u64, bytes: usize) -> Batch {
    let requests = (1..=count).map(|n| Arc::new(request(key, n, bytes))).collect();
    Batch::new(Timestamp(1_700_000_000_000), false, None, requests)
}

// Only the benchmarks use it. As a dev-dependency it would give other crates more features in `cargo test` than in `cargo build`,
// which would compile them twice.
use criterion as _;
// Only `conclave-compare` and the benchmarks use it, and cargo calls it unused in a build without them.
use conclave_node as _;
