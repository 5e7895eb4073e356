//! A replica computes a wrong block from a damaged row, and is cut off before a checkpoint tells it so. If the others
//! prune meanwhile, it returns by a state transfer, which leaves the wrong block below a gap.

use super::{INTERVAL, Next, Story, StoryEntry, Tell, ask, cut_off};
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_protocol::types::Sequence;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "damage-below-a-gap",
    transfers: true,
    replicas: None,
    tell: Tell::Pbft(|random| Box::new(DamageBelowAGap { random, at: Stage::Begins })),
};

/// The replica whose row is damaged.
const DAMAGED: u16 = 2;

/// The others get this many blocks ahead, so that they can prune those that it lacks.
const GAP: u64 = 6 * INTERVAL;

struct DamageBelowAGap {
    random: Random,
    at: Stage,
}

enum Stage {
    Begins,
    /// Clients write, until there is a row to damage.
    Runs,
    /// No request has read the row yet.
    Damaged,
    /// The replica is cut off, after a wrong block of this height.
    Away(Sequence),
}

impl Story for DamageBelowAGap {
    fn look(&mut self, nodes: &[Node], _: u64) -> Next {
        let (damaged, other) = (&nodes[usize::from(DAMAGED)], &nodes[0]);
        let Some((height, others)) = damaged.height().zip(other.height()) else {
            return Next::Wait;
        };
        let is_wrong =
            || hash(damaged, height).zip(hash(other, height)).is_some_and(|(a, b)| a != b);
        match self.at {
            Stage::Begins => {
                self.at = Stage::Runs;
                Next::Strike(vec![ask(3 * GAP)])
            }
            Stage::Runs if height.0 > 2 * INTERVAL => {
                self.at = Stage::Damaged;
                Next::Strike(vec![Fault::FlipBit { id: DAMAGED, choice: self.random.draw() }])
            }
            Stage::Damaged if is_wrong() => {
                self.at = Stage::Away(height);
                Next::Strike(vec![cut_off(DAMAGED)])
            }
            Stage::Away(wrong) if others > wrong.plus(GAP) => Next::Over(vec![Fault::Mend]),
            Stage::Runs | Stage::Damaged | Stage::Away(_) => Next::Wait,
        }
    }
}

fn hash(node: &Node, height: Sequence) -> Option<Digest> {
    let header = node.process.as_ref()?.reader.header(height).expect("memory can be read");
    header.map(|header| header.hash())
}
