//! Changes that meet a second leader.

use super::{Ending, MOMENT, Scene, part, story, withhold};
use crate::fault::Fault;
use crate::story::{StoryEntry, Tell};
use crate::wish::{Whom, Wish};
use conclave_protocol::engine_status::ReplicaRole;

/// Nobody gets a leader's promotion of a learner, and the next leader overwrites it. That one hears the learner only when
/// its log has a block that moves the learner, and so alters the promotion.
pub(in crate::story) const VOID_PROMOTION: StoryEntry = StoryEntry {
    name: "void-promotion",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, VOID_PROMOTION_SCENES, Ending::Open, random)),
};

/// The time that a slow disk takes for a sync, microseconds. Heartbeats do not wait for it.
const SLOW: u64 = 4 * MOMENT;

/// The time of a sync on a disk that is as good as hung, microseconds.
const HUNG: u64 = 3_000_000;

const VOID_PROMOTION_SCENES: &[Scene] = &[
    |_, _| Some(vec![Fault::Wish(Wish::Add)]),
    |cast, stage| {
        stage.changing_leader(cast).filter(|leader| *leader == cast.leader)?;
        let deaf = withhold(cast.leader, &[cast.others[0], cast.others[1], cast.spare]);
        Some([deaf, part(&[cast.spare], &cast.others)].concat())
    },
    |cast, stage| {
        cast.leader = stage.leader().filter(|leader| *leader != cast.leader)?;
        Some([vec![Fault::Mend], part(&[cast.spare], &[cast.leader])].concat())
    },
    |cast, stage| {
        let followers = (0..3).filter(|id| *id != cast.leader);
        let slow = followers.map(|id| Fault::SlowDisk { id, sync: (SLOW, SLOW) });
        let wish = Fault::Wish(Wish::Move(Whom::Replica(cast.spare)));
        stage.after(8 * MOMENT, slow.chain([wish]).collect())
    },
    |cast, stage| {
        let leader = stage.node(cast.leader);
        // The owner may have to open a session first.
        cast.delay = cast.random.below(2) * (SLOW + MOMENT);
        (Some(leader.last()?.index) > leader.height()).then(Vec::new)
    },
    |cast, stage| stage.after(cast.delay, vec![Fault::Mend]),
    |_, stage| stage.after(4 * SLOW, Vec::new()),
];

/// The timeout doubles twice, and one follower executes neither change. The leader's lease rests on that follower alone,
/// which restarts and votes for the other one after the old timeout.
pub(in crate::story) const LONGER_LEASE: StoryEntry = StoryEntry {
    name: "longer-lease",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, LONGER_LEASE_SCENES, Ending::Open, random)),
};

const LONGER_LEASE_SCENES: &[Scene] = &[
    |cast, _| {
        let hung = Fault::SlowDisk { id: cast.others[0], sync: (HUNG, HUNG) };
        Some(vec![hung, Fault::Wish(Wish::DoubleTimeout)])
    },
    |cast, stage| {
        stage.roster(cast.leader).filter(|roster| roster.epoch.0 == 2)?;
        Some(vec![Fault::Wish(Wish::DoubleTimeout)])
    },
    |cast, stage| {
        stage.roster(cast.others[1]).filter(|roster| roster.epoch.0 == 3)?;
        Some(part(&[cast.leader], &[cast.others[1]]))
    },
    |cast, stage| {
        stage.node(cast.others[1]).status().filter(|it| it.has_role(ReplicaRole::Candidate))?;
        let id = cast.others[0];
        let restart = Fault::Crash { id, boundary: None, down: 1_000 };
        let faults = vec![Fault::SlowDisk { id, sync: (100, 300) }, restart];
        Some([part(&[cast.leader], &[id]), faults].concat())
    },
    |_, stage| stage.after(20 * MOMENT, Vec::new()),
];
