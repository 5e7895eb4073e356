//! Every batch takes longer to arrive than the clock window is wide, and has to be decided all the same.

use super::{Next, Story, StoryEntry, Tell};
use crate::engine::Simulated;
use crate::fabric::Conditions;
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;

pub(crate) const TALE: StoryEntry = StoryEntry {
    name: "narrow-window",
    transfers: false,
    replicas: Some(4),
    tell: Tell::Byzantine(tell, tell),
};

/// The delay of each frame, and the time by which two blocks have to be executed; microseconds.
const DELAY: u64 = 120_000;
const DEADLINE: u64 = 5_500_000;

fn tell<E: Simulated>(_: Random) -> Box<dyn Story<E>> {
    Box::new(NarrowWindow { has_begun: false })
}

struct NarrowWindow {
    has_begun: bool,
}

impl<E: Simulated> Story<E> for NarrowWindow {
    fn look(&mut self, nodes: &[Node<E>], now: u64) -> Next {
        if !std::mem::replace(&mut self.has_begun, true) {
            Next::Strike(vec![Fault::Weather(Conditions {
                delay: (DELAY, DELAY),
                ..Conditions::GOOD
            })])
        } else if nodes.iter().any(|node| node.height().is_some_and(|height| height.0 >= 2)) {
            Next::Over(Vec::new())
        } else if now > DEADLINE {
            Next::Broken(
                "liveness",
                "no batch arrives within the clock window, and none is decided".to_owned(),
            )
        } else {
            Next::Wait
        }
    }
}
