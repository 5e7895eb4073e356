//! Stories: faults that wait for each other. [`super::plan::rare`] draws the times of its faults by chance. A story
//! looks at the cluster after every event, and causes its next faults when the cluster is in the state that it waits
//! for.
//!
//! A few in a hundred seeds have a story beside their other faults; `--story=NAME` gives one to every seed. A story
//! does what links, disks and schedulers may do to any replica, and the checks treat its faults like all others.

mod claimed_state;
mod closed_session;
mod damage_below_a_gap;
mod elections;
mod figure_8;
mod forgets_twice;
mod forgotten_suspect;
mod liar_leads;
pub(super) mod narrow_window;
mod newer_snapshot;
mod old_replies;
pub(super) mod rounds;
pub(crate) mod split_ledgers;
mod two_certificates;
mod voters;

use super::engine::Simulated;
use super::node::Node;
use super::random::Random;
use crate::fault::Fault;
use conclave_engines::pbft::Pbft;
use conclave_engines::raft::family::Family;
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::protocols::EngineKind;

/// The next move of a story.
#[derive(Debug)]
pub enum Next {
    /// The story waits for the cluster to reach another state.
    Wait,
    /// These faults happen, in this order.
    Strike(Vec<Fault>),
    /// These faults happen, and the story is over.
    Over(Vec<Fault>),
    /// The story left a majority running and connected, which has committed nothing for long.
    Stalled,
    /// The cluster has not done what the story expects, which breaks this property unless the run has other faults.
    Broken(&'static str, String),
}

/// A story in the course of a run.
pub trait Story<E: Simulated = Pbft> {
    /// Looks at the cluster, and says what happens next; `now` in microseconds.
    fn look(&mut self, nodes: &[Node<E>], now: u64) -> Next;
}

/// The function that makes a story, for the protocols that it is about.
#[derive(Clone, Copy)]
pub enum Tell {
    /// Makes a story of PBFT.
    Pbft(fn(Random) -> Box<dyn Story>),
    /// Makes a story of Raft.
    Raft(fn(Random) -> Box<dyn Story<Family>>),
    /// Makes a story of Tendermint.
    Tendermint(fn(Random) -> Box<dyn Story<Tendermint>>),
    /// Makes a story about what PBFT and Tendermint share, for the one and for the other.
    Byzantine(fn(Random) -> Box<dyn Story>, fn(Random) -> Box<dyn Story<Tendermint>>),
}

impl Tell {
    /// Whether it makes a story for this protocol.
    pub(crate) fn is_of(self, protocol: EngineKind) -> bool {
        match self {
            Self::Pbft(_) => protocol == EngineKind::Pbft,
            Self::Raft(_) => protocol == EngineKind::Raft,
            Self::Tendermint(_) => protocol == EngineKind::Tendermint,
            Self::Byzantine(..) => protocol != EngineKind::Raft,
        }
    }

    /// Whether it makes a story for Tendermint.
    #[must_use]
    pub fn is_of_tendermint(self) -> bool {
        matches!(self, Self::Tendermint(_) | Self::Byzantine(..))
    }
}

/// An engine about which stories are told.
pub trait HasStories: Simulated {
    /// Makes the story, if it is about this protocol.
    fn told(tell: Tell, random: Random) -> Option<Box<dyn Story<Self>>>;
}

impl HasStories for Pbft {
    fn told(tell: Tell, random: Random) -> Option<Box<dyn Story>> {
        match tell {
            Tell::Pbft(tell) | Tell::Byzantine(tell, _) => Some(tell(random)),
            Tell::Tendermint(_) | Tell::Raft(_) => None,
        }
    }
}

impl HasStories for Tendermint {
    fn told(tell: Tell, random: Random) -> Option<Box<dyn Story<Self>>> {
        match tell {
            Tell::Tendermint(tell) | Tell::Byzantine(_, tell) => Some(tell(random)),
            Tell::Pbft(_) | Tell::Raft(_) => None,
        }
    }
}

impl HasStories for Family {
    fn told(tell: Tell, random: Random) -> Option<Box<dyn Story<Self>>> {
        match tell {
            Tell::Pbft(_) | Tell::Tendermint(_) | Tell::Byzantine(..) => None,
            Tell::Raft(tell) => Some(tell(random)),
        }
    }
}

/// A story with its name.
#[derive(Clone, Copy)]
pub struct StoryEntry {
    /// Its name on the command line.
    pub name: &'static str,
    /// Whether a replica fetches state in it beside a liar. The plan then has fewer than f liars, and frequent
    /// checkpoints.
    pub transfers: bool,
    /// The number of replicas for which it is written; `None` if any will do.
    pub replicas: Option<u16>,
    /// Makes the story.
    pub tell: Tell,
}

/// The stories of PBFT that seeds draw.
pub const ALL: &[StoryEntry] =
    &[forgets_twice::TALE, two_certificates::TALE, claimed_state::TALE, liar_leads::TALE];

/// The stories of PBFT that long seeds tell only on request.
pub(crate) const UNDRAWN: &[StoryEntry] = &[
    newer_snapshot::TALE,
    damage_below_a_gap::TALE,
    split_ledgers::TALE,
    narrow_window::TALE,
    closed_session::TALE,
    forgotten_suspect::TALE,
];

/// All stories of Raft. Long seeds draw the first only.
pub(crate) const OF_RAFT: &[StoryEntry] = &[elections::TALE, figure_8::TALE, old_replies::TALE];

/// All stories about changes of members. Their clusters switch at the start and have spare replicas, and their
/// operators want nothing but what the story asks for by [`Fault::Wish`]. No long seed draws them.
pub const OF_MEMBERS: &[StoryEntry] = &[
    voters::LONE_REMOVAL,
    voters::DEAD_VOTER,
    voters::UNKNOWN_PROMOTION,
    voters::UNKNOWN_KEY,
    voters::LONE_LEARNER,
    voters::VOID_PROMOTION,
    voters::LONGER_LEASE,
];

/// All stories about the leader changes of Raft's relatives. Their clusters are those of [`OF_MEMBERS`].
pub(crate) const OF_RELATIVES: &[StoryEntry] = &[
    voters::FAR_BEHIND,
    voters::DEAD_CHOICE,
    voters::PULLED_PROMOTION,
    voters::TWO_LISTS,
    voters::NAMED_SUCCESSOR,
    voters::LATE_SUCCESSOR,
];

/// Blocks between two checkpoints, in a story about state transfer.
pub const INTERVAL: u64 = 4;

/// Runs of a thousand that have a story of PBFT.
const PERMILLE: u64 = 50;

/// Every story.
pub fn all() -> impl Iterator<Item = &'static StoryEntry> {
    ALL.iter()
        .chain(UNDRAWN)
        .chain(rounds::ALL)
        .chain(OF_RAFT)
        .chain(OF_MEMBERS)
        .chain(OF_RELATIVES)
}

/// The story of this name.
#[must_use]
pub fn named(name: &str) -> Option<StoryEntry> {
    all().find(|tale| tale.name == name).copied()
}

/// Whether the story of this name is about changes of members.
#[must_use]
pub(crate) fn changes_members(name: &str) -> bool {
    OF_MEMBERS.iter().any(|tale| tale.name == name) || is_of_relatives(name)
}

/// Whether the story of this name is about Raft's relatives, and not about Raft.
#[must_use]
pub fn is_of_relatives(name: &str) -> bool {
    OF_RELATIVES.iter().any(|tale| tale.name == name)
}

/// Returns the story of this seed, if it has one, and its source of random numbers. Both come from a generator of their
/// own, so that all other seeds stay as they were.
#[must_use]
pub fn of(seed: u64, asked: Option<&str>) -> Option<(StoryEntry, Random)> {
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"story..."));
    let drawn = *random.pick(ALL);
    let tale = match asked {
        Some(name) => named(name)?,
        None if random.chance(PERMILLE) => drawn,
        None => return None,
    };
    Some((tale, random))
}

/// Lets every client make more requests, since an idle cluster does nothing.
fn ask(more: u64) -> Fault {
    Fault::Ask { more }
}

/// Cuts a replica off from all others, in both directions.
fn cut_off(id: u16) -> Fault {
    Fault::Partition { side: vec![id.into()], one_way: false }
}

/// Whether this replica votes, and nothing that its disks held is missing.
fn is_sound<E: Simulated>(node: &Node<E>) -> bool {
    !node.is_faulty() && node.status().is_some_and(|status| status.normal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_has_the_story_that_is_asked_for_and_few_seeds_have_one_otherwise() {
        let told = (0..1_000).filter(|seed| of(*seed, None).is_some()).count();
        assert!((20..100).contains(&told), "{told}");
        for tale in ALL {
            assert!((0..50).all(|seed| of(seed, Some(tale.name)).is_some()));
        }
        assert!(of(1, Some("nobody's")).is_none());
    }
}
