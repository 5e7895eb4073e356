//! The claims by which replicas choose who leads next, when a leader hands over by itself.
//!
//! A candidacy is neither signed nor journaled, and may be lost or false. It only moves the lead by the protocol's own means.

use crate::types::{Epoch, ReplicaId};
use crate::wire;
use serde::{Deserialize, Serialize};

/// A peer is distant if it is more than twice as far as the quorum, and this much more. Milliseconds.
const DISTANCE_MARGIN_MS: u64 = 20;

/// A replica's claims about itself as a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidacy {
    /// Its round trip to the nearest quorum, if a quorum is connected.
    pub quorum_ms: Option<u64>,
    /// Whether it votes and has caught up.
    pub is_able: bool,
    /// Whether another replica should rather lead, because this one is far or its operator has transferred the lead away.
    pub declines: bool,
    /// The successor to which it has lately handed over.
    pub nomination: Option<Nomination>,
}

/// A leader's choice of its successor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nomination {
    /// The epoch in which it led.
    pub epoch: Epoch,
    /// The view or term that it led.
    pub view: u64,
    /// The replica that should lead.
    pub successor: ReplicaId,
    /// Whether the operator has named that replica.
    pub is_named: bool,
}

/// The reason why a replica does not take an order to transfer the lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferRefusal {
    /// The engine cannot choose its successor.
    #[error("this replica cannot choose its successor")]
    Unsupported,
    /// The replica has no lead to transfer.
    #[error("this replica does not lead")]
    NotLeading,
    /// The named replica has no vote.
    #[error("replica {0} is not one of the other voters; see `conclave members`")]
    NoVoter(ReplicaId),
    /// There is no connection to the named replica, or it hangs.
    #[error("replica {0} is not connected, or does not respond")]
    Disconnected(ReplicaId),
    /// The named replica would hold up the writes.
    #[error("replica {0} has not caught up; try again when it is ready")]
    Behind(ReplicaId),
    /// This replica's turn comes before that of the named one, and it would keep the lead.
    #[error(
        "the turn of replica {0} comes first, and it has not reported yet that it would pass it on; try again"
    )]
    KeepsTurn(ReplicaId),
    /// The replicas in between have lately passed their turns for this one, and do so again after so many seconds. That one is next.
    #[error(
        "this replica has lately skipped others, and can do so again in {0} s; until then only replica {1}, the next in turn, can take over"
    )]
    TooSoon(u64, ReplicaId),
}

impl Candidacy {
    /// The bytes for a peer.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::encode(self)
    }

    /// Reads a peer's bytes. A later release may append fields.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        wire::decode_first(bytes, wire::FRAME_BYTES_MAX).ok().map(|(candidacy, _)| candidacy)
    }
}

/// Whether a replica finds a peer distant, given its round trips to that peer and to its nearest quorum.
#[must_use]
pub fn is_distant(round_trip_ms: u64, quorum_ms: u64) -> bool {
    round_trip_ms > quorum_ms.saturating_mul(2).saturating_add(DISTANCE_MARGIN_MS)
}

/// The round trip within which a replica reaches a quorum, given those to the other voters; `None` if they are too few.
#[must_use]
pub fn quorum_ms(round_trips_ms: impl Iterator<Item = u64>, quorum: usize) -> Option<u64> {
    let mut times = Vec::from_iter(round_trips_ms.chain([0]));
    times.sort_unstable();
    times.get(quorum.checked_sub(1)?).copied()
}
