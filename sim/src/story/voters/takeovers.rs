//! Candidates of Paxos, VSR and ZAB that are behind, die, or are named by their leader.

use super::newcomers::withhold_promotion;
use super::{Cast, Ending, LONGEST, MOMENT, Scene, VotersStage, part, story};
use crate::fault::Fault;
use crate::node::Node;
use crate::story::figure_8::{crash, cut};
use crate::story::{Next, StoryEntry, Tell, ask};
use crate::wish::Wish;
use conclave_engines::raft::family::Family;
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::protocols::Relative;
use std::collections::BTreeSet;

/// A follower misses more entries than the others keep in their logs, and the leader dies. That follower has polled all the
/// while, and is the first to stand.
pub(in crate::story) const FAR_BEHIND: StoryEntry = StoryEntry {
    name: "far-behind",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, FAR_BEHIND_SCENES, Ending::Commits, random)),
};

const FAR_BEHIND_SCENES: &[Scene] = &[
    |cast, _| {
        Some([part(&[cast.others[0]], &[cast.leader, cast.others[1]]), vec![ask(40)]].concat())
    },
    |cast, stage| {
        let last = |id| Some(stage.node(id).last()?.index.0);
        (last(cast.others[1])? > last(cast.others[0])? + 40)
            .then(|| vec![crash(cast.leader), Fault::Mend])
    },
];

/// The leader dies. The follower that ZAB would choose is heard but hears nobody, and then it dies too.
pub(in crate::story) const DEAD_CHOICE: StoryEntry = StoryEntry {
    name: "dead-choice",
    transfers: false,
    replicas: Some(5),
    tell: Tell::Raft(|random| story(5, DEAD_CHOICE_SCENES, Ending::Commits, random)),
};

const DEAD_CHOICE_SCENES: &[Scene] = &[
    |cast, _| {
        let deaf = cast.others[..3].iter().flat_map(|id| cut(*id, [cast.others[3]]));
        Some(deaf.chain([crash(cast.leader)]).collect())
    },
    |cast, stage| stage.after(16 * MOMENT, vec![crash(cast.others[3]), Fault::Mend]),
];

/// Only one follower gets a learner's promotion, and both the leader and the learner die. The other follower may stand with the
/// promises of two of three voters, and finds a fourth in the log that it pulls.
pub(in crate::story) const PULLED_PROMOTION: StoryEntry = StoryEntry {
    name: "pulled-promotion",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| {
        story(3, PULLED_PROMOTION_SCENES, Ending::Judged(nobody_leads), random)
    }),
};

const PULLED_PROMOTION_SCENES: &[Scene] = &[
    |_, _| Some(vec![Fault::Wish(Wish::Add)]),
    withhold_promotion,
    |cast, stage| stage.after(2 * MOMENT, vec![crash(cast.leader), crash(cast.spare), Fault::Mend]),
];

fn nobody_leads(cast: &Cast, stage: &VotersStage<'_>) -> Next {
    match stage.changing_leader(cast) {
        Some(id) => Next::Broken("election safety", format!("r{id} leads with two of four voters")),
        None if stage.waited < 40 * MOMENT => Next::Wait,
        None => Next::Over(vec![Fault::Mend]),
    }
}

/// The leader hands over, and then only one follower gets a learner's promotion before the new leader dies. In the next views of
/// VSR, three voters have other primaries than four.
pub(in crate::story) const TWO_LISTS: StoryEntry = StoryEntry {
    name: "two-lists",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, TWO_LISTS_SCENES, Ending::Judged(one_primary), random)),
};

const TWO_LISTS_SCENES: &[Scene] = &[
    |_, stage| stage.after(4 * MOMENT, vec![Fault::TransferLeadership]),
    |cast, stage| {
        cast.leader = stage.leader().filter(|leader| *leader != cast.leader)?;
        cast.others = (0..3).filter(|id| *id != cast.leader).collect();
        Some(vec![Fault::Wish(Wish::Add)])
    },
    withhold_promotion,
    |cast, stage| stage.after(2 * MOMENT, vec![crash(cast.leader), Fault::Mend]),
];

/// Every majority includes the follower with the best log, so in VSR all agree on the primary of each view.
fn one_primary(_: &Cast, stage: &VotersStage<'_>) -> Next {
    let vote = |node: &Node<Family>| {
        let engine = node.process.as_ref()?.replica.engine().engine();
        engine.vote().filter(|_| engine.relative() == Some(Relative::Vsr))
    };
    let votes = BTreeSet::from_iter(stage.nodes.iter().filter_map(vote));
    let views = BTreeSet::from_iter(votes.iter().map(|(view, _)| view));
    if views.len() < votes.len() {
        Next::Broken("liveness", format!("a view has two primaries: {votes:?}"))
    } else if stage.leader().is_some() {
        Next::Over(Vec::new())
    } else if stage.waited > LONGEST {
        Next::Stalled
    } else {
        Next::Wait
    }
}

/// The leader hands over, and its successor leads before any election timeout.
pub(in crate::story) const NAMED_SUCCESSOR: StoryEntry = StoryEntry {
    name: "named-successor",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| {
        story(3, NAMED_SUCCESSOR_SCENES, Ending::Judged(another_leads), random)
    }),
};

const NAMED_SUCCESSOR_SCENES: &[Scene] = &[|cast, stage| {
    cast.leader = stage.leader()?;
    stage.after(4 * MOMENT, vec![Fault::TransferLeadership])
}];

fn another_leads(cast: &Cast, stage: &VotersStage<'_>) -> Next {
    if stage.leader().is_some_and(|leader| leader != cast.leader) {
        Next::Over(Vec::new())
    } else if stage.waited < 3 * MOMENT {
        Next::Wait
    } else {
        Next::Broken("writes pause briefly", "the named successor does not lead".to_owned())
    }
}

/// The leader names a successor and dies. Nobody hears the successor until another replica leads with a lower ballot of Paxos,
/// and has a lease.
pub(in crate::story) const LATE_SUCCESSOR: StoryEntry = StoryEntry {
    name: "late-successor",
    transfers: false,
    replicas: Some(5),
    tell: Tell::Raft(|random| story(5, LATE_SUCCESSOR_SCENES, Ending::Open, random)),
};

const LATE_SUCCESSOR_SCENES: &[Scene] = &[
    |_, stage| stage.after(4 * MOMENT, vec![Fault::TransferLeadership]),
    |cast, stage| {
        let stands = |id: &u16| {
            stage.node(*id).status().is_some_and(|it| it.has_role(ReplicaRole::Candidate))
        };
        cast.subject = (0..5).find(stands)?;
        Some([part(&[cast.subject], &[0, 1, 2, 3, 4]), vec![crash(cast.leader)]].concat())
    },
    |cast, stage| {
        let has_lease =
            |id: &u16| stage.node(*id).process.as_ref().is_some_and(|it| it.lease_until_ms > 0);
        let leader = stage.leader().filter(has_lease)?;
        Some([vec![Fault::Mend], part(&[cast.subject], &[leader])].concat())
    },
    |_, stage| stage.after(4 * MOMENT, Vec::new()),
];
