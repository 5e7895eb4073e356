//! One primary after the other loses its power for so long that the others leave its view, until a liar leads: in other
//! runs liars seldom get to do what only a primary can. The story waits for the second epoch, since some liars have one
//! begun before they lead.

use super::{Next, Story, StoryEntry, Tell, ask};
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "liar-leads",
    transfers: false,
    replicas: None,
    tell: Tell::Pbft(|random| Box::new(LiarLeads { random, struck: None, waits_until: None })),
};

/// Longest wait for the second epoch, microseconds.
const EPOCH: u64 = 400_000;

/// Shortest and longest power failure, microseconds. A primary that is back before the others' timeout has run out
/// keeps its view, and loses its power once more.
const DOWN: (u64, u64) = (150_000, 800_000);

/// Time after a power failure, microseconds. A primary that still leads then has kept its view.
const SETTLED: u64 = 100_000;

struct LiarLeads {
    random: Random,
    /// The epoch and view whose primary lost its power last, and the time until which the others may still leave that
    /// view, microseconds.
    struck: Option<((u64, u64), u64)>,
    waits_until: Option<u64>,
}

impl Story for LiarLeads {
    fn look(&mut self, nodes: &[Node], now: u64) -> Next {
        if !nodes.iter().any(|node| node.traitor.is_some()) {
            return Next::Over(Vec::new());
        }
        let waits_until = *self.waits_until.get_or_insert(now + EPOCH);
        let correct = nodes.iter().filter(|node| node.traitor.is_none());
        let voting = correct.filter_map(Node::status).filter(|status| status.normal);
        let newest = voting.max_by_key(|status| (status.epoch, status.view));
        let Some((status, primary)) = newest.and_then(|it| Some((it, it.primary?))) else {
            return Next::Wait;
        };
        let view = (status.epoch.0, status.view);
        let falls = self.struck.is_some_and(|(struck, until)| struck == view && now < until);
        if view.0 == 0 && now < waits_until || falls {
            return Next::Wait;
        }
        if nodes[usize::from(primary.0)].traitor.is_some() {
            return Next::Over(vec![ask(2)]);
        }
        let down = self.random.between(DOWN.0, DOWN.1);
        self.struck = Some((view, now + down + SETTLED));
        Next::Strike(vec![ask(1), Fault::Crash { id: primary.0, boundary: None, down }])
    }
}
