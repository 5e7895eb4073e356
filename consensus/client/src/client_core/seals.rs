//! Keeps the replicas' announcements of the sealed prefixes, the versions and the expulsions.

use super::{Callers, ClientCore, Effect};
use crate::announced_seals::AnnouncedSeals;
use conclave_protocol::frames::seal_wire::SealAnnouncement;
use conclave_protocol::types::ReplicaId;

impl<C: Callers> ClientCore<C> {
    /// The announcements that count now. An observer's announcements never count, so the client of an observer always reads the list.
    #[must_use]
    pub fn announced_seals(&self) -> AnnouncedSeals {
        let (sizes, own) = (self.members.sizes(), self.members.own().clone());
        let mut announced = AnnouncedSeals {
            sizes,
            lists: Vec::new(),
            in_force: Vec::new(),
            awaited: Vec::new(),
            own,
        };
        for (id, replica) in self.replicas.iter().filter(|_| !self.observes) {
            match replica.seals() {
                // A quorum of other voters need not share a replica with the one that has announced a change.
                Some(it) if it.members == self.members.digest() => {
                    announced.lists.push((*id, it.changed, it.seals));
                    announced.in_force.push((*id, it.in_force.clone()));
                }
                _ if replica.is_connected() || !replica.was_tried => announced.awaited.push(*id),
                _ => {}
            }
        }
        announced
    }

    pub(super) fn on_seal_announcement(&mut self, from: ReplicaId, announced: SealAnnouncement) {
        let Some(known) = self.replicas.get_mut(&from).and_then(|it| it.seals_mut()) else {
            return;
        };
        // Two threads of the replica send announcements, so they may overtake each other.
        if known.as_ref().is_none_or(|known| known.order() <= announced.order()) {
            *known = Some(announced);
            self.effects.push_back(Effect::Learned);
        }
    }
}
