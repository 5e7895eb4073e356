//! Puts requests into the block of a change of governance that affects them, before it and after it.
//!
//! Independent draws seldom meet so, and whatever an executor remembers for a whole block would go unnoticed.

use super::draw::{Draw, Drawn};
use conclave_protocol::governance::{Motion, Operation};
use conclave_protocol::types::ClientId;

impl Draw<'_> {
    /// These requests, often between some that the first of them affects.
    pub(super) fn with_affected(&mut self, requests: Vec<Drawn>) -> Vec<Drawn> {
        let change = requests.first().and_then(|(_, it)| Operation::decode(it));
        let Some(change) = change.filter(|_| self.random.chance(500)) else { return requests };
        let [before, after] = [1, 2].map(|most| self.some(most, |it| it.affected_by(&change)));
        before.into_iter().flatten().chain(requests).chain(after.into_iter().flatten()).collect()
    }

    fn affected_by(&mut self, change: &Operation) -> Option<Drawn> {
        match change {
            Operation::AddClient { join, .. } => Some(self.request_of(join.value.key)),
            Operation::RemoveClient { key, .. } => Some(self.request_of(*key)),
            Operation::Recover(_) => Some(self.store_request()),
            Operation::Approve(id) => match self.state().proposals.iter().find(|it| it.id == *id) {
                Some(proposal) => self.affected_by_motion(&proposal.motion),
                // The extended motions configure an application.
                None => Some(self.application_call()),
            },
            _ => None,
        }
    }

    fn affected_by_motion(&mut self, motion: &Motion) -> Option<Drawn> {
        match motion {
            Motion::AddOrganization { keys, .. } => Some(self.request_of(keys.client.value.key)),
            Motion::SetOrganization { name, .. } | Motion::RemoveOrganization { name } => {
                let key = self.manager_in(name);
                Some(self.request_of(key))
            }
            Motion::Deploy(_)
            | Motion::DeployBuild { .. }
            | Motion::DeployModule { .. }
            | Motion::Suspend { .. } => Some(self.application_call()),
            Motion::ReservePrefix { .. }
            | Motion::Compact { .. }
            | Motion::SetLimit { .. }
            | Motion::Recover { .. } => Some(self.store_request()),
            Motion::SetOwner { owner, .. } => Some((owner.value.key, self.vote().1)),
            Motion::AddReplica { .. } | Motion::RemoveReplica { .. } => None,
        }
    }

    fn request_of(&mut self, key: ClientId) -> Drawn {
        let forms =
            [Self::store_request, Self::lease_request, Self::application_call, Self::management];
        (key, self.pick(&forms)(self).1)
    }
}
