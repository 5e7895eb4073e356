//! `POST /transfer-leadership`: the operator lets another replica lead.
//!
//! Access to `/status` is not enough for that: the order is signed with the replica's own key, which only its operator
//! has, and is of no use half a minute later.

use super::{CurrentRun, Refused};
use crate::runtime::clocks::wall;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use conclave_consensus::common::message::kind;
use conclave_consensus::common::types::Timestamp;
use conclave_crypto::signature::{Signable, Signature, Signed};
use conclave_crypto::{Digest, SecretKey, VerifyingKey};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// The path to which the order is posted.
pub(crate) const PATH: &str = "/transfer-leadership";

/// Largest difference between an order's time and the replica's clock, milliseconds.
const AGE_MAX_MS: u64 = 30_000;

/// How long the leader waits for another one. With the default limits of the genesis a transfer takes less. If it
/// fails, this replica goes on leading.
const PATIENCE: Duration = Duration::from_secs(5);

/// The order to let another replica lead.
struct Transfer {
    time: Timestamp,
}

impl Signable for Transfer {
    const KIND: u8 = kind::TRANSFER_LEADERSHIP;
    fn epoch(&self) -> u64 {
        0
    }
    fn body(&self) -> Vec<u8> {
        self.time.0.to_le_bytes().to_vec()
    }
}

/// The order as it is sent.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    time_ms: u64,
    signature: Signature,
}

impl Order {
    /// Makes an order with the present time.
    pub(crate) fn new(key: &SecretKey, cluster: &Digest) -> Self {
        let signed = Signed::sign(Transfer { time: wall() }, key, cluster);
        Self { time_ms: signed.value.time.0, signature: signed.signature }
    }

    fn is_valid(&self, key: &VerifyingKey, cluster: &Digest, now: Timestamp) -> bool {
        let time = Timestamp(self.time_ms);
        let signed = Signed { value: Transfer { time }, signature: self.signature };
        now.0.abs_diff(time.0) <= AGE_MAX_MS && signed.verify(key, cluster).is_ok()
    }
}

/// The means to make a running replica transfer its leadership, and to check who orders it.
pub struct Leadership {
    pub(crate) key: VerifyingKey,
    pub(crate) cluster: Digest,
    pub(crate) transfer: Box<dyn Fn() + Send + Sync>,
}

pub(super) async fn transfer(
    State(current_run): State<CurrentRun>,
    Json(order): Json<Order>,
) -> Result<String, Refused> {
    let shared = current_run.get()?;
    let refuse = |code, reason: String| Err((code, format!("{reason}\n")));
    let Some(leadership) = &shared.leadership else {
        let reason = "a primary of this cluster is replaced when it stops, and hands nothing over";
        return refuse(StatusCode::CONFLICT, reason.to_owned());
    };
    if !order.is_valid(&leadership.key, &leadership.cluster, wall()) {
        let reason = "the order is not signed with this replica's key, or too old";
        return refuse(StatusCode::FORBIDDEN, reason.to_owned());
    }
    match shared.leader() {
        Some(leader) if leader == shared.replica => {}
        Some(leader) => {
            let reason = format!("replica {leader} leads, not this one");
            return refuse(StatusCode::CONFLICT, reason);
        }
        None => return refuse(StatusCode::CONFLICT, "no replica leads".to_owned()),
    }
    (leadership.transfer)();
    let start = Instant::now();
    while start.elapsed() < PATIENCE {
        tokio::time::sleep(Duration::from_millis(5)).await;
        if let Some(leader) = shared.leader().filter(|leader| *leader != shared.replica) {
            return Ok(format!("replica {leader} leads\n"));
        }
    }
    let reason = format!(
        "no other replica took over within {} s: see whether a majority is up and has caught up",
        PATIENCE.as_secs()
    );
    refuse(StatusCode::GATEWAY_TIMEOUT, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_to_transfer_leadership_must_be_fresh_and_signed_by_the_replicas_key() {
        let (key, other) = (SecretKey::from_seed([1; 32]), SecretKey::from_seed([2; 32]));
        let cluster = Digest::ZERO;
        let order = Order::new(&key, &cluster);
        let now = Timestamp(order.time_ms);
        assert!(order.is_valid(&key.verifying(), &cluster, now));
        assert!(!order.is_valid(&other.verifying(), &cluster, now));
        assert!(!order.is_valid(&key.verifying(), &Digest::from_bytes([1; 32]), now));
        assert!(!order.is_valid(&key.verifying(), &cluster, now.plus(AGE_MAX_MS + 1)));
        let later = Order { time_ms: order.time_ms + 1, signature: order.signature };
        assert!(
            !later.is_valid(&key.verifying(), &cluster, now),
            "the signature does not cover the time"
        );
    }
}
