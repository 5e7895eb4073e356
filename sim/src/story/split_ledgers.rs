//! Two of four replicas begin to compute another state than the others, as with two builds of one application. All have
//! to find the dispute, and keep it through a power failure. Then the two ledgers are rebuilt, and the cluster goes on.

use super::{Next, Story, StoryEntry, Tell, ask, is_sound};
use crate::check::DISPUTES;
use crate::engine::Simulated;
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;

pub(crate) const TALE: StoryEntry = StoryEntry {
    name: "split-ledgers",
    transfers: false,
    replicas: Some(4),
    tell: Tell::Byzantine(tell, tell),
};

fn tell<E: Simulated>(_: Random) -> Box<dyn Story<E>> {
    Box::new(SplitLedgers { at: Stage::Begins, since: 0 })
}

/// The replicas whose ledgers go wrong.
const WRONG: [u16; 2] = [2, 3];

/// The replica that loses its power as soon as it is disputed.
const RESTARTED: u16 = 0;

/// The longest time until all replicas are disputed, microseconds.
const FOUND_WITHIN: u64 = 5_000_000;

/// The time for which clients go on asking the disputed replicas, microseconds.
const DISPUTE_LASTS: u64 = 400_000;

struct SplitLedgers {
    at: Stage,
    /// When the ledgers began to differ, and later when all were disputed, microseconds.
    since: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Begins,
    /// The ledgers differ, and the replica that will restart does not know it yet.
    Differ,
    /// That replica is down.
    Restarts,
    /// The other replicas find out too.
    Spreads,
    Disputed,
}

impl SplitLedgers {
    fn enter(&mut self, stage: Stage, now: u64, faults: Vec<Fault>) -> Next {
        (self.at, self.since) = (stage, now);
        Next::Strike(faults)
    }
}

impl<E: Simulated> Story<E> for SplitLedgers {
    fn look(&mut self, nodes: &[Node<E>], now: u64) -> Next {
        let rebuild = || WRONG.map(|id| Fault::Rebuild { id }).to_vec();
        if nodes.len() != 4 || nodes.iter().any(|node| node.traitor.is_some()) {
            return Next::Over(Vec::new());
        }
        // If one of the two had signed the next checkpoint before, the other one is outvoted and repairs itself.
        if self.at != Stage::Begins && WRONG.iter().any(|id| !nodes[usize::from(*id)].miscomputes) {
            return Next::Over(rebuild());
        }
        let restarted = &nodes[usize::from(RESTARTED)];
        match self.at {
            Stage::Begins
                if nodes
                    .iter()
                    .all(|node| is_sound(node) && node.height().is_some_and(|it| it.0 > 1)) =>
            {
                let faults = WRONG.map(|id| Fault::Miscompute { id }).into_iter().chain([ask(40)]);
                self.enter(Stage::Differ, now, faults.collect())
            }
            Stage::Differ if restarted.is_disputed() => {
                let crash = Fault::Crash { id: RESTARTED, boundary: None, down: 5_000 };
                self.enter(Stage::Restarts, self.since, vec![crash])
            }
            Stage::Restarts if restarted.is_disputed() => {
                self.enter(Stage::Spreads, self.since, Vec::new())
            }
            Stage::Restarts if restarted.is_up() => {
                Next::Broken(DISPUTES, format!("r{RESTARTED} forgets its dispute at a restart"))
            }
            Stage::Spreads if nodes.iter().all(Node::is_disputed) => {
                self.enter(Stage::Disputed, now, vec![ask(4)])
            }
            Stage::Differ | Stage::Spreads if now > self.since + FOUND_WITHIN => Next::Broken(
                DISPUTES,
                "ledgers differ for five seconds, and a replica is not disputed".to_owned(),
            ),
            Stage::Disputed if now > self.since + DISPUTE_LASTS => Next::Over(rebuild()),
            _ => Next::Wait,
        }
    }
}
