//! Learners and new keys that only some voters know.

use super::{Cast, Ending, MOMENT, Scene, VotersStage, part, story, withhold};
use crate::fault::Fault;
use crate::story::figure_8::crash;
use crate::story::{StoryEntry, Tell, ask};
use crate::wish::{Whom, Wish};
use conclave_protocol::engine_status::ReplicaRole;

/// Only one follower gets a learner's promotion, and the leader dies. That follower needs the vote of the learner, which
/// does not know that it has one.
pub(in crate::story) const UNKNOWN_PROMOTION: StoryEntry = StoryEntry {
    name: "unknown-promotion",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, UNKNOWN_PROMOTION_SCENES, Ending::Commits, random)),
};

const UNKNOWN_PROMOTION_SCENES: &[Scene] = &[
    |_, _| Some(vec![Fault::Wish(Wish::Add)]),
    withhold_promotion,
    |cast, stage| stage.after(2 * MOMENT, vec![crash(cast.leader), Fault::Mend]),
];

/// Waits until the leader has appended the promotion, and keeps it from the first follower and the learner.
pub(super) fn withhold_promotion(cast: &mut Cast, stage: &VotersStage<'_>) -> Option<Vec<Fault>> {
    stage.changing_leader(cast).filter(|leader| *leader == cast.leader)?;
    Some(withhold(cast.leader, &[cast.others[0], cast.spare]))
}

/// A voter is cut off while another one is to get a new key, and then the leader dies. The two that are left have to
/// accept each other.
pub(in crate::story) const UNKNOWN_KEY: StoryEntry = StoryEntry {
    name: "unknown-key",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, UNKNOWN_KEY_SCENES, Ending::Commits, random)),
};

const UNKNOWN_KEY_SCENES: &[Scene] = &[
    |cast, _| {
        let wish = Fault::Wish(Wish::Rotate(Whom::Replica(cast.others[1])));
        Some([part(&[cast.others[0]], &[cast.leader, cast.others[1]]), vec![wish]].concat())
    },
    |cast, stage| stage.after(20 * MOMENT, vec![crash(cast.leader), Fault::Mend]),
];

/// A leader and an observer are cut off from the two other voters, which elect another leader.
pub(in crate::story) const LONE_LEARNER: StoryEntry = StoryEntry {
    name: "lone-learner",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, LONE_LEARNER_SCENES, Ending::Open, random)),
};

const LONE_LEARNER_SCENES: &[Scene] = &[
    |_, _| Some(vec![Fault::Wish(Wish::Observe)]),
    |cast, stage| {
        stage.node(cast.spare).status().filter(|it| it.has_role(ReplicaRole::Observer))?;
        Some([part(&[cast.leader, cast.spare], &cast.others), vec![ask(3)]].concat())
    },
    |_, stage| stage.after(30 * MOMENT, Vec::new()),
];
