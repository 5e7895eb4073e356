//! Every batch takes longer to arrive than the clock window is wide, and has to be decided all the same.

use super::{Next, Story, StoryEntry, Tell};
use crate::engine::Simulated;
use crate::fabric::Conditions;
use crate::node::Node;
use crate::plan::{Fault, Plan};
use crate::random::Random;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "narrow-window",
    transfers: false,
    replicas: Some(4),
    tell: Tell::Byzantine(tell, tell),
};

/// The narrowest window that a genesis allows.
const WINDOW_MS: u64 = 100;
/// The delay of each frame, and the time by which two blocks have to be executed; microseconds.
const DELAY: u64 = 120_000;
const DEADLINE: u64 = 5_500_000;

/// Narrows the window of a plan that has this story. Its clocks agree, so that only the delay matters.
pub(crate) fn prepare(plan: &mut Plan) {
    if plan.story.as_ref().is_some_and(|(tale, _)| tale.name == TALE.name) {
        (plan.limits.clock_window_ms, plan.limits.view_change_timeout_ms) = (WINDOW_MS, 1_000);
        plan.skews.fill(0);
    }
}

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
