//! Raft: stories about changes of voters (Ongaro's thesis, §4), and about the leader changes of its relatives.
//!
//! Each is a list of scenes. A scene waits for a state of the cluster and then causes its faults. Most mistakes here
//! cost no write but stop the cluster until a replica returns. So a story may end with a majority that has to commit
//! while the other replicas are still down.

mod newcomers;
mod removals;
mod rivals;
mod takeovers;

pub(super) use newcomers::{LONE_LEARNER, UNKNOWN_KEY, UNKNOWN_PROMOTION};
pub(super) use removals::{DEAD_VOTER, LONE_REMOVAL};
pub(super) use rivals::{LONGER_LEASE, VOID_PROMOTION};
pub(super) use takeovers::{
    DEAD_CHOICE, FAR_BEHIND, LATE_SUCCESSOR, NAMED_SUCCESSOR, PULLED_PROMOTION, TWO_LISTS,
};

use super::figure_8::{cut, leader};
use super::{Next, Story, ask};
use crate::fault::Fault;
use crate::node::Node;
use crate::random::Random;
use conclave_engines::raft::family::Family;
use conclave_protocol::roster::Roster;
use conclave_protocol::types::Sequence;

/// Longest time of one scene, microseconds.
const LONGEST: u64 = 2_500_000;

/// Longer than a frame is in flight and than a sync takes, microseconds.
const MOMENT: u64 = 25_000;

/// Returns its faults once the cluster is in the state that it waits for.
type Scene = fn(&mut Cast, &VotersStage<'_>) -> Option<Vec<Fault>>;

/// The replicas' parts in a story.
struct Cast {
    /// The leader when the story began, or when a scene last looked for one.
    leader: u16,
    /// The other voters at the beginning.
    others: Vec<u16>,
    /// The first spare replica.
    spare: u16,
    /// The replica that a change is about.
    subject: u16,
    /// The time for which a later scene waits, microseconds.
    delay: u64,
    random: Random,
}

/// The cluster as a scene sees it.
struct VotersStage<'a> {
    nodes: &'a [Node<Family>],
    /// The time since the scene before, microseconds.
    waited: u64,
}

/// The condition that has to hold after the last scene.
#[derive(Clone, Copy)]
enum Ending {
    /// The usual checks are enough.
    Open,
    /// The replicas that run are a majority, and commit a new block.
    Commits,
    /// This function says how the story ends.
    Judged(fn(&Cast, &VotersStage<'_>) -> Next),
}

struct Scenes {
    /// The number of voters that the story needs.
    voters: usize,
    scenes: &'static [Scene],
    ending: Ending,
    cast: Cast,
    has_begun: bool,
    since: u64,
    /// The highest block that was executed when the last scene ended.
    height: Sequence,
}

fn story(
    voters: usize,
    scenes: &'static [Scene],
    ending: Ending,
    random: Random,
) -> Box<dyn Story<Family>> {
    let cast = Cast { leader: 0, others: Vec::new(), spare: 0, subject: 0, delay: 0, random };
    Box::new(Scenes {
        voters,
        scenes,
        ending,
        cast,
        has_begun: false,
        since: 0,
        height: Sequence(0),
    })
}

impl Story<Family> for Scenes {
    fn look(&mut self, nodes: &[Node<Family>], now: u64) -> Next {
        let stage = VotersStage { nodes, waited: now - self.since };
        let is_late = stage.waited > LONGEST;
        let faults = match self.scenes.split_first() {
            Some(_) if is_late => return Next::Over(vec![Fault::Mend]),
            Some(_) if !self.has_begun => self.begin(&stage),
            Some((scene, rest)) => scene(&mut self.cast, &stage).inspect(|_| self.scenes = rest),
            None => match self.ending {
                Ending::Judged(judge) => return judge(&self.cast, &stage),
                Ending::Commits if stage.height() <= self.height.plus(IN_FLIGHT) => {
                    return if is_late { Next::Stalled } else { Next::Wait };
                }
                Ending::Commits | Ending::Open => return Next::Over(vec![Fault::Mend]),
            },
        };
        let Some(mut faults) = faults else { return Next::Wait };
        (self.since, self.height) = (now, stage.height());
        faults.extend(self.scenes.is_empty().then(|| ask(REQUESTS)));
        Next::Strike(faults)
    }
}

/// Blocks that may be executed after the last scene although they were committed before it.
const IN_FLIGHT: u64 = 1;

/// Requests of each client after the last scene: enough for more blocks than that.
const REQUESTS: u64 = 26;

impl Scenes {
    /// Gives out the parts, once every voter has an owner.
    fn begin(&mut self, stage: &VotersStage<'_>) -> Option<Vec<Fault>> {
        let leader = stage.leader()?;
        let voters = stage.voters(leader)?;
        let has_owners =
            |id: &u16| stage.roster(*id).is_some_and(|it| it.owner_notices.len() == self.voters);
        self.has_begun = voters.len() == self.voters && voters.iter().all(has_owners);
        (self.cast.leader, self.cast.spare) = (leader, voters.len() as u16);
        self.cast.others = voters.into_iter().filter(|id| *id != leader).collect();
        self.has_begun.then(Vec::new)
    }
}

impl VotersStage<'_> {
    fn node(&self, id: u16) -> &Node<Family> {
        &self.nodes[usize::from(id)]
    }

    fn leader(&self) -> Option<u16> {
        leader(self.nodes).map(|(_, id)| id)
    }

    fn roster(&self, id: u16) -> Option<&Roster> {
        self.node(id).roster()
    }

    /// The voters by this replica's log, while it runs.
    fn voters(&self, id: u16) -> Option<Vec<u16>> {
        let engine = self.node(id).process.as_ref()?.replica.engine().engine();
        Some(engine.voters().map(|voter| voter.0).collect())
    }

    /// The leader, if its log has another number of voters than the story began with.
    fn changing_leader(&self, cast: &Cast) -> Option<u16> {
        let leader = self.leader()?;
        (self.voters(leader)?.len() != cast.others.len() + 1).then_some(leader)
    }

    fn height(&self) -> Sequence {
        self.nodes.iter().filter_map(Node::height).max().unwrap_or_default()
    }

    /// These faults, once the scene has lasted for so many microseconds.
    fn after(&self, length: u64, faults: Vec<Fault>) -> Option<Vec<Fault>> {
        (self.waited >= length).then_some(faults)
    }
}

/// Keeps what a leader has just sent from these replicas. They lose their power while the frames are in flight.
fn withhold(leader: u16, from: &[u16]) -> Vec<Fault> {
    let restart = |id: &u16| Fault::Crash { id: *id, boundary: None, down: MOMENT };
    cut(leader, from.iter().copied()).into_iter().chain(from.iter().map(restart)).collect()
}

/// Cuts the links between two groups of replicas in both directions; clients reach everybody.
fn part(some: &[u16], others: &[u16]) -> Vec<Fault> {
    let there = some.iter().flat_map(|id| cut(*id, others.iter().copied()));
    there.chain(others.iter().flat_map(|id| cut(*id, some.iter().copied()))).collect()
}
