//! A replica loses both disks, rejoins, signs in the new epoch, and loses both disks again: its first Rejoin, which every
//! peer shows it, is not the one that its new journal waits for.
//!
//! The new epoch's primary is cut off, so that the three others ask for the next view, each with a VIEW-CHANGE that
//! names what it prepared. If the replica that lost its own took the old Rejoin for its permission to vote, it would
//! sign another VIEW-CHANGE for that view.

use super::{Next, Story, StoryEntry, Tell, ask, cut_off, is_sound};
use crate::engine::Simulated;
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;

pub(super) const TALE: StoryEntry = StoryEntry {
    name: "forgets-twice",
    transfers: false,
    replicas: None,
    tell: Tell::Byzantine(tell, tell),
};

fn tell<E: Simulated>(random: Random) -> Box<dyn Story<E>> {
    Box::new(ForgetsTwice { random, at: Stage::Runs })
}

/// Time after the second loss in which no other fault happens, microseconds.
const LINGERS: u64 = 1_000_000;

struct ForgetsTwice {
    random: Random,
    at: Stage,
}

enum Stage {
    /// No fault has happened.
    Runs,
    /// This replica lost its disks.
    Forgot(u16),
    /// This replica votes in this epoch and view, whose primary is cut off.
    Votes(u16, u64, u64),
    /// It lost its disks again, at this time.
    ForgotAgain(u64),
}

impl<E: Simulated> Story<E> for ForgetsTwice {
    fn look(&mut self, nodes: &[Node<E>], now: u64) -> Next {
        match self.at {
            Stage::Runs => {
                if nodes.iter().any(|node| node.height().is_none_or(|height| height.0 < 2)) {
                    return Next::Wait;
                }
                let id = self.random.below(nodes.len() as u64) as u16;
                self.at = Stage::Forgot(id);
                Next::Strike(vec![Fault::LoseBoth { id }, ask(2)])
            }
            Stage::Forgot(id) => {
                let node = &nodes[usize::from(id)];
                let Some(status) = node.status().filter(|it| it.epoch.0 > 0 && is_sound(node))
                else {
                    return Next::Wait;
                };
                let Some(primary) = status.primary.filter(|primary| primary.0 != id) else {
                    return Next::Wait;
                };
                self.at = Stage::Votes(id, status.epoch.0, status.view);
                Next::Strike(vec![ask(2), cut_off(primary.0)])
            }
            Stage::Votes(id, epoch, view) => {
                if nodes[usize::from(id)].left <= (epoch, view) {
                    return Next::Wait;
                }
                self.at = Stage::ForgotAgain(now);
                Next::Strike(vec![Fault::LoseBoth { id }])
            }
            Stage::ForgotAgain(since) if now < since + LINGERS => Next::Wait,
            Stage::ForgotAgain(_) => Next::Over(vec![Fault::Mend]),
        }
    }
}
