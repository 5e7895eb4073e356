//! A replica is down while another one rejoins, then loses its ledger and gets a snapshot of the new epoch. Its journal is
//! intact, but beside that ledger it would look like an old copy. The story needs seven replicas.

use super::{Next, Story, StoryEntry, Tell, ask, cut_off, is_sound};
use crate::fault::Fault;
use crate::node::Node;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "newer-snapshot",
    transfers: false,
    replicas: Some(7),
    tell: Tell::Pbft(|_| Box::new(NewerSnapshot { has_begun: false })),
};

/// The replica that gets the snapshot.
const ABSENT: u16 = 2;
/// The replica that ends the epoch.
const REJOINER: u16 = 3;

struct NewerSnapshot {
    has_begun: bool,
}

impl Story for NewerSnapshot {
    fn look(&mut self, nodes: &[Node], _: u64) -> Next {
        if !self.has_begun {
            if nodes.iter().any(|node| node.height().is_none_or(|height| height.0 < 2)) {
                return Next::Wait;
            }
            self.has_begun = true;
            return Next::Strike(vec![cut_off(ABSENT), Fault::LoseBoth { id: REJOINER }, ask(2)]);
        }
        let rejoiner = &nodes[usize::from(REJOINER)];
        if is_sound(rejoiner) && rejoiner.epoch > 0 {
            Next::Over(vec![Fault::RestoreSnapshot { id: ABSENT }, Fault::Mend])
        } else {
            Next::Wait
        }
    }
}
