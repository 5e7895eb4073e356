//! The candidacy that a simulated replica shows its peers, which is false if it lies.

use super::Node;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use conclave_engines::engine::Engine as _;
use conclave_protocol::candidacy::Nomination;
use conclave_protocol::types::ReplicaId;

impl<E: Simulated> Node<E> {
    /// Shows the peers its candidacy after a tick.
    pub(super) fn show_candidacy(&self, fabric: &mut Fabric) {
        let Some(process) = self.process.as_ref().filter(|_| fabric.hands_over) else {
            return;
        };
        let Some(mut candidacy) = process.replica.engine().candidacy() else { return };
        if fabric.feigns_distance == Some(self.id) {
            candidacy.quorum_ms = Some(0);
        }
        let is_late =
            fabric.late_nominator.is_some_and(|(id, at)| id == self.id && fabric.now >= at);
        if is_late || (self.traitor.is_some() && fabric.liars_nominate) {
            // For the last view that it led, it wants all turns but the last before its own to be skipped.
            let mut nomination = Nomination::default();
            (nomination.epoch, nomination.is_named) = (process.status.epoch, true);
            let leader = process.status.primary.map_or(self.id, |it| it.0);
            let turns_ago = (leader + fabric.n - self.id) % fabric.n;
            nomination.view = process.status.view.saturating_sub(turns_ago.into());
            nomination.successor = ReplicaId((self.id + fabric.n - 1) % fabric.n);
            (candidacy.is_able, candidacy.nomination) = (true, Some(nomination));
        }
        fabric.candidacies.insert(self.id, candidacy);
    }
}
