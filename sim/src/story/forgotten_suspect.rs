//! One replica alone hears a quorum of SUSPECTs, and leaves the view. The two that have sent them restart, and the primary serves
//! them again. They have to follow that replica all the same, or the cluster would tolerate no further fault.

use super::{Next, Story, StoryEntry, Tell, ask, cut_off, is_sound};
use crate::fault::Fault;
use crate::node::Node;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "forgotten-suspect",
    transfers: false,
    replicas: Some(4),
    tell: Tell::Pbft(|_| Box::new(ForgottenSuspect { alone: None })),
};

/// The time for which the two are down, microseconds.
const DOWN: u64 = 10_000;

struct ForgottenSuspect {
    /// Once the primary is cut off: the only replica that hears the other backups.
    alone: Option<u16>,
}

impl Story for ForgottenSuspect {
    fn look(&mut self, nodes: &[Node], _: u64) -> Next {
        let Some(alone) = self.alone else {
            let is_ready = |it: &Node| is_sound(it) && it.height().is_some_and(|it| it.0 > 0);
            let primary = nodes[0].status().and_then(|it| it.primary);
            let Some(primary) = primary.filter(|_| nodes.iter().all(is_ready)) else {
                return Next::Wait;
            };
            let [one, other, alone] = [1, 2, 3].map(|place| (primary.0 + place) % 4);
            self.alone = Some(alone);
            let cuts = [(one, other), (other, one), (alone, one), (alone, other)]
                .map(|(from, to)| Fault::Cut { from: from.into(), to: to.into() });
            return Next::Strike([cut_off(primary.0), ask(2)].into_iter().chain(cuts).collect());
        };
        if nodes[usize::from(alone)].status().is_none_or(|it| it.normal) {
            return Next::Wait;
        }
        let stops = [2, 3].map(|place| Fault::Stop { id: (alone + place) % 4, down: DOWN });
        Next::Over(stops.into_iter().chain([Fault::Mend]).collect())
    }
}
