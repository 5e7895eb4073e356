//! Waiting requests and changes go before a repeated Rejoin.
//!
//! A Rejoin chooses the next primary, and each epoch restarts the timers. Where `rejoin_interval_ms` is short, two
//! liars with neighbouring ids could thus lead for ever and order nothing else. So an epoch first serves what the one
//! before has left waiting. Backups refuse a Rejoin that jumps this queue, so that their timers can expire.
//!
//! Each replica judges by its own queue, and correct replicas may disagree for good: a liar can show its Rejoin to only
//! some of them. So backups refuse only in the first f views of an epoch. By the next one a correct replica leads, or
//! has had its turn.

use super::Pbft;
use conclave_crypto::mistake;
use conclave_protocol::message::{Batch, BatchChange};
use conclave_protocol::types::ReplicaId;

impl Pbft {
    /// The change that the primary proposes next.
    pub(super) fn change_in_turn(&self) -> Option<BatchChange> {
        let change = self.core.pending_change()?;
        let gives_way = self.rejoins_again(&change).is_some() && self.left_waiting_ms().is_some();
        (!gives_way).then_some(change)
    }

    /// Whether a backup refuses this batch. Only a request that has waited for a timeout counts, since a correct
    /// primary may not have got a younger one.
    pub(super) fn rejoins_out_of_turn(&self, batch: &Batch) -> bool {
        let member = batch.change.as_ref().and_then(|change| self.rejoins_again(change));
        member.filter(|_| self.is_early_view()).is_some_and(|member| {
            self.core.change_precedes_rejoin(member)
                || self.left_waiting_ms().is_some_and(|it| it >= self.core.base_timeout_ms())
        }) && !mistake!("rejoins-keep-the-lead")
    }

    /// Whether some backups may find this change out of turn, although its primary is correct.
    pub(super) fn may_be_refused(&self, change: &BatchChange) -> bool {
        (self.is_early_view() && self.rejoins_again(change).is_some())
            || mistake!("any-change-excuses-its-primary")
    }

    /// Whether this view's primary and all before it in this epoch may be liars.
    fn is_early_view(&self) -> bool {
        self.view.0 < self.sizes().f() as u64 || mistake!("rejoin-refused-in-every-view")
    }

    /// The member that rejoins by this change, unless it does so for the first time.
    fn rejoins_again(&self, change: &BatchChange) -> Option<ReplicaId> {
        let BatchChange::Rejoin(rejoin) = change else { return None };
        self.core.last_rejoin(rejoin.value.replica).map(|_| rejoin.value.replica)
    }

    /// For how long the oldest request has waited, if it did so already when the epoch began.
    fn left_waiting_ms(&self) -> Option<u64> {
        let since = self.core.queue.waits_since().filter(|it| *it < self.suspicion.epoch_ms)?;
        Some(self.suspicion.arrival_ms() - since)
    }
}
