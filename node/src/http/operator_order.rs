//! The proof that a request comes from the replica's operator.
//!
//! Access to `/status` is not enough to give orders: an order is signed with the replica's own key, which only its
//! operator has, and is of no use half a minute later.

use super::Refused;
use crate::runtime::NodeState;
use crate::runtime::clocks::wall;
use axum::http::StatusCode;
use conclave_crypto::signature::{Signable, Signature, Signed};
use conclave_crypto::{Digest, SecretKey, VerifyingKey};
use conclave_protocol::types::Timestamp;
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};

/// Largest difference between an order's time and the replica's clock, milliseconds.
const AGE_MAX_MS: u64 = 30_000;

/// The signed part of an order. The kind of the signature says what is ordered.
struct Statement<'a, const KIND: u8, T>(Timestamp, &'a T);

impl<const KIND: u8, T: Serialize> Signable for Statement<'_, KIND, T> {
    const KIND: u8 = KIND;

    fn epoch(&self) -> u64 {
        0
    }

    fn body(&self) -> Vec<u8> {
        [self.0.0.to_le_bytes().to_vec(), wire::encode(self.1)].concat()
    }
}

/// An order as it is sent.
#[derive(Serialize, Deserialize)]
pub(crate) struct OperatorOrder<const KIND: u8, T: Default = ()> {
    time_ms: u64,
    #[serde(default)]
    pub(super) details: T,
    signature: Signature,
}

impl<const KIND: u8, T: Serialize + Default> OperatorOrder<KIND, T> {
    /// Makes an order with the present time.
    pub(crate) fn new(details: T, key: &SecretKey, cluster: &Digest) -> Self {
        let time = wall();
        let signature = Signed::sign(Statement::<KIND, T>(time, &details), key, cluster).signature;
        Self { time_ms: time.0, details, signature }
    }

    /// Refuses an order that this replica's operator has not just given.
    pub(super) fn check(&self, shared: &NodeState) -> Result<(), Refused> {
        if self.is_valid(&shared.key, &shared.cluster, wall()) {
            return Ok(());
        }
        let reason = "the order is not signed with this replica's key, or too old\n";
        Err((StatusCode::FORBIDDEN, reason.to_owned()))
    }

    fn is_valid(&self, key: &VerifyingKey, cluster: &Digest, now: Timestamp) -> bool {
        let value = Statement::<KIND, T>(Timestamp(self.time_ms), &self.details);
        let signed = Signed { value, signature: self.signature };
        now.0.abs_diff(self.time_ms) <= AGE_MAX_MS && signed.verify(key, cluster).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::kind::{SAVE_SNAPSHOT, TRANSFER_LEADERSHIP};

    #[test]
    fn an_order_must_be_fresh_of_its_kind_and_signed_by_the_replicas_key() {
        let (key, other) = (SecretKey::from_seed([1; 32]), SecretKey::from_seed([2; 32]));
        let cluster = Digest::ZERO;
        let order = OperatorOrder::<TRANSFER_LEADERSHIP>::new((), &key, &cluster);
        let OperatorOrder { time_ms, details, signature } = order;
        let now = Timestamp(time_ms);
        assert!(order.is_valid(&key.verifying(), &cluster, now));
        assert!(!order.is_valid(&other.verifying(), &cluster, now));
        assert!(!order.is_valid(&key.verifying(), &Digest::from_bytes([1; 32]), now));
        assert!(!order.is_valid(&key.verifying(), &cluster, now.plus(AGE_MAX_MS + 1)));
        let later =
            OperatorOrder::<TRANSFER_LEADERSHIP> { time_ms: time_ms + 1, details, signature };
        assert!(!later.is_valid(&key.verifying(), &cluster, now), "the time is not signed");
        let another = OperatorOrder::<SAVE_SNAPSHOT> { time_ms, details, signature };
        assert!(!another.is_valid(&key.verifying(), &cluster, now), "the kind is not signed");
        let altered = OperatorOrder {
            details: 3,
            ..OperatorOrder::<SAVE_SNAPSHOT, u16>::new(2, &key, &cluster)
        };
        assert!(!altered.is_valid(&key.verifying(), &cluster, now), "the details are not signed");
    }
}
