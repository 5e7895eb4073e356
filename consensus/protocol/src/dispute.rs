//! A dispute: so many voters have signed other checkpoints than a replica that it cannot trust its own ledger.
//!
//! Within the fault bound a wrong ledger is soon replaced by the certified state. But if the replicas split, as with two
//! builds of one application, no state is certified, and each group could give clients f+1 attestations for its own
//! results. So a disputed replica attests nothing, serves no reads and refuses new requests. It goes on voting, since
//! only a stable checkpoint can end the dispute.

use super::message::Checkpoint;
use super::types::ReplicaId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The finding that f+1 voters have signed other CHECKPOINTs than this replica's ledger gives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dispute {
    /// This replica's own checkpoint.
    pub checkpoint: Checkpoint,
    /// The voters that were known to differ when the dispute was found, in id order.
    pub others: Vec<ReplicaId>,
}

impl fmt::Display for Dispute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let others: Vec<String> = self.others.iter().map(ToString::to_string).collect();
        let (others, height) = (others.join(", "), self.checkpoint.height);
        write!(
            f,
            "its ledger is disputed: replicas {others} computed another state at block {height}"
        )
    }
}
