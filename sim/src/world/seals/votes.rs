//! Checks that no client misses an upgrade or an expulsion, which replicas announce together with the seals.

use crate::engine::Simulated;
use crate::world::World;

/// The property that a process which starts after a quorum has announced a vote never relies on what was in force before it.
pub(crate) const VOTE_NOT_MISSED: &str = "no client misses an upgrade";

impl<E: Simulated> World<E> {
    /// Judges the versions on which a client would rely now. After each new one, all clients start again.
    pub(super) fn watch_votes(&mut self, index: usize) {
        let Some(sealing) = &mut self.sealing else { return };
        let (client, votes) = (&self.clients[index], &mut sealing.votes);
        let announced = client.announced_seals();
        let Some(order) = announced.in_force().map(|it| it.order()) else { return };
        let is_missed = votes.iter().any(|(at, later)| *at <= client.began_at && *later > order);
        let is_new = order > votes.last().map_or(0, |(_, last)| *last)
            && announced.include_vote(|it| it.order() >= order);
        votes.extend(is_new.then_some((self.fabric.now, order)));
        if is_missed && self.remember_announcements() {
            self.report(VOTE_NOT_MISSED, format!("c{index} relies on earlier versions"));
        }
        if is_new {
            self.clients.iter_mut().for_each(|it| it.restart(&mut self.fabric, &mut self.history));
        }
    }
}
