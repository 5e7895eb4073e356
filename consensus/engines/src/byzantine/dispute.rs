//! Finds out from the peers' CHECKPOINTs that this replica's ledger is [disputed](conclave_protocol::dispute).
//!
//! The engine only reports it. The ledger keeps the dispute, because it has to outlive the process and to end with the
//! ledger that it is about.

use super::{Core, Hooks};
use crate::engine::Effect;
use conclave_crypto::{mistake, reached};
use conclave_protocol::dispute::Dispute;
use conclave_protocol::types::Sequence;

impl<E: Hooks> Core<E> {
    /// Reports a dispute if f+1 voters differ from the ledger's checkpoint at this height. One of them follows the
    /// protocol, so liars alone cannot silence a replica.
    pub(super) fn look_for_dispute(&mut self, height: Sequence) {
        if height <= self.checkpoints.disputed || self.checkpoints.diverged() {
            return;
        }
        let Some((own, mut others)) = self.checkpoints.differing(height) else { return };
        others.retain(|voter| *voter != self.id);
        if others.len() >= self.disputers_needed() && !mistake!("dispute-unnoticed") {
            reached!("a ledger is disputed");
            self.out.push(Effect::Disputed(Dispute { checkpoint: own.clone(), others }));
            self.checkpoints.disputed = height;
        }
    }

    fn disputers_needed(&self) -> usize {
        if mistake!("one-voter-disputes") {
            return 1;
        }
        self.sizes().f_plus_one()
    }
}
