//! A replica loses both disks and fetches certified state, but until that transfer ends it gets messages of state
//! transfer from a liar only. So only certificates tell it whether the target and the state that the liar sends are
//! true.

use super::{INTERVAL, Next, Story, StoryEntry, Tell, ask};
use crate::engine::Simulated;
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "claimed-state",
    transfers: true,
    replicas: Some(7),
    tell: Tell::Byzantine(tell, tell),
};

fn tell<E: Simulated>(random: Random) -> Box<dyn Story<E>> {
    Box::new(ClaimedState { random, at: Stage::Begins })
}

/// Longest time in which it hears of state from the liar only, microseconds.
const LONGEST: u64 = 3_000_000;

struct ClaimedState {
    random: Random,
    at: Stage,
}

enum Stage {
    Begins,
    /// Clients write, until there is state to fetch.
    Runs,
    /// This replica lost its disks, at this time.
    Lost(u16, u64),
    /// It fetches state. The time is that of the loss.
    Fetches(u16, u64),
}

impl<E: Simulated> Story<E> for ClaimedState {
    fn look(&mut self, nodes: &[Node<E>], now: u64) -> Next {
        match self.at {
            Stage::Begins => {
                self.at = Stage::Runs;
                Next::Strike(vec![ask(2 * INTERVAL)])
            }
            Stage::Runs => {
                let Some(liar) = nodes.iter().find(|node| node.traitor.is_some()) else {
                    return Next::Over(Vec::new());
                };
                // All replicas have state that is worth fetching.
                let worth =
                    |node: &&Node<E>| node.status().is_some_and(|it| it.stable.0 > INTERVAL);
                if !nodes.iter().all(|node| worth(&node)) {
                    return Next::Wait;
                }
                let correct = nodes.iter().filter(|node| node.traitor.is_none());
                let correct: Vec<u16> = correct.map(|node| node.id).collect();
                let id = *self.random.pick(&correct);
                self.at = Stage::Lost(id, now);
                let deaf = Fault::TransferOnlyFrom { to: id, but: liar.id };
                Next::Strike(vec![deaf, Fault::LoseBoth { id }, ask(2)])
            }
            Stage::Lost(id, since) if nodes[usize::from(id)].has_target() => {
                self.at = Stage::Fetches(id, since);
                Next::Wait
            }
            Stage::Fetches(id, since)
                if nodes[usize::from(id)].has_target() && now < since + LONGEST =>
            {
                Next::Wait
            }
            Stage::Lost(_, since) if now < since + LONGEST => Next::Wait,
            Stage::Lost(..) | Stage::Fetches(..) => Next::Over(vec![Fault::Mend]),
        }
    }
}
