//! Replicas' votes to end leases.
//!
//! A vote is a request under a replica's own key. It has no session, so it may be executed any number of times and at
//! any later height. That is harmless, because it counts only for the renewals and the voters that it names.
//!
//! | bytes   | content                                                   |
//! |---------|-----------------------------------------------------------|
//! | 9       | the tag [`tagged::LEASES`]                                |
//! | 32      | the digest of the voters                                  |
//! | 8       | the number of leases                                      |
//! | 20 each | a lease (8), and height (8) and index (4) of its renewal  |
//!
//! Its result has the form of a call's, with [`LeaseResponse::Ended`](super::call::LeaseResponse::Ended), so that readers of a block find the keys that
//! it removed.

use super::call::LeaseId;
use crate::request::SignedRequest;
use crate::types::RequestPosition;
use crate::{tagged, wire};
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};

/// The most leases in one vote.
pub const VOTE_LEASES_MAX: usize = 1_024;

const HEADER_BYTES: usize = 9 + 32 + 8;

const LEASE_BYTES: usize = 20;

/// A replica's statement that the time of these leases is up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The [digest of the voters](crate::configuration::Configuration::members_digest) among which it counts. An epoch would not do: a liar
    /// can end epochs by asking to rejoin, and would void each vote before the next one is ordered.
    pub voters: Digest,
    /// Each lease with the renewal from which it was timed.
    pub leases: Vec<(LeaseId, RequestPosition)>,
}

impl Vote {
    /// The operations of a request that casts this vote.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::LEASES, &wire::encode(self))
    }

    /// The vote in a request's operations, if they hold one of at most [`VOTE_LEASES_MAX`] leases.
    #[must_use]
    pub fn decode(operations: &[u8]) -> Option<Self> {
        let body = tagged::body(tagged::LEASES, operations)?;
        let vote: Self = wire::decode(body, wire::FRAME_BYTES_MAX).ok()?;
        (vote.leases.len() <= VOTE_LEASES_MAX).then_some(vote)
    }

    /// The most leases in a vote whose request may have so many bytes.
    pub fn leases_max(request_bytes_max: u32) -> usize {
        let bytes = request_bytes_max as usize;
        let spare = bytes.saturating_sub(SignedRequest::OVERHEAD_BYTES + HEADER_BYTES);
        VOTE_LEASES_MAX.min(spare / LEASE_BYTES)
    }
}
