//! The calls by which clients have claimed the lock. Any client may present their receipts.

use conclave_protocol::kv::call::Revision;
use conclave_protocol::lock::Claim;
use conclave_protocol::receipt::Receipt;

/// A call of a claim that ran.
#[derive(Clone)]
pub(crate) struct ClaimCall {
    pub client: u16,
    pub claim: Claim,
    /// Whether it put the claim's key.
    pub puts: bool,
    /// The revision of the store after it.
    pub revision: Revision,
    pub receipt: Receipt,
}
