//! A client misses the replies to its writes, and another process of its key closes its session. When the client asks again, no
//! replica can tell whether the writes were executed. It must not repeat them in its next session.

use super::{Next, Story, StoryEntry, Tell, ask};
use crate::engine::Simulated;
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "closed-session",
    transfers: false,
    replicas: None,
    tell: Tell::Byzantine(tell, tell),
};

/// The time in which a cluster without other faults executes a request, microseconds.
const STEP: u64 = 150_000;

fn tell<E: Simulated>(_: Random) -> Box<dyn Story<E>> {
    Box::new(ClosedSession { steps: 0 })
}

struct ClosedSession {
    steps: u64,
}

impl<E: Simulated> Story<E> for ClosedSession {
    fn look(&mut self, nodes: &[Node<E>], now: u64) -> Next {
        if now < (self.steps + 1) * STEP {
            return Next::Wait;
        }
        self.steps += 1;
        // The first client's end of the links follows those of the replicas.
        let deaf = (0..nodes.len()).map(|from| Fault::Cut { from, to: nodes.len() });
        match self.steps {
            1 => Next::Strike(deaf.chain([ask(2)]).collect()),
            2 => Next::Strike(vec![Fault::CloseSession { client: 0 }]),
            _ => Next::Over(vec![Fault::Mend]),
        }
    }
}
