//! The part of a request's size that does not depend on its operations.

use conclave_consensus::common::message::{Request, RequestBody, SignedRequest};
use conclave_consensus::common::quorum::Faults;
use conclave_consensus::common::types::{RequestNumber, SessionId};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;

/// The bytes of a request without its transaction.
pub(crate) fn request_overhead(key: &SecretKey) -> usize {
    let (session, number, acknowledged) = (SessionId(1), RequestNumber(1), RequestNumber(0));
    let body = RequestBody::Submit { session, number, acknowledged, operations: Vec::new() };
    let empty = Request { client: key.public(), body };
    // An unsigned request has the same size, and making one costs no signature.
    SignedRequest::issue(&empty, key, &Digest::ZERO, Faults::Crash).wire_bytes()
}
