//! Voters that leave while another one fails.

use super::{Ending, MOMENT, Scene, story, withhold};
use crate::fault::Fault;
use crate::story::figure_8::crash;
use crate::story::{StoryEntry, Tell};
use crate::wish::{Whom, Wish};

/// One of four voters is removed, and only that voter hears of it before another one dies. If it had the entry, it would
/// neither stand for election nor vote for a shorter log.
pub(in crate::story) const LONE_REMOVAL: StoryEntry = StoryEntry {
    name: "lone-removal",
    transfers: false,
    replicas: Some(4),
    tell: Tell::Raft(|random| story(4, LONE_REMOVAL_SCENES, Ending::Commits, random)),
};

const LONE_REMOVAL_SCENES: &[Scene] = &[
    |cast, _| {
        cast.subject = *cast.random.pick(&[cast.leader, cast.others[0]]);
        Some(vec![Fault::Wish(Wish::Remove(Whom::Replica(cast.subject)))])
    },
    |cast, stage| {
        cast.leader = stage.changing_leader(cast)?;
        cast.others = (0..4).filter(|id| ![cast.leader, cast.subject].contains(id)).collect();
        Some(withhold(cast.leader, &cast.others))
    },
    |cast, stage| {
        let mut faults = vec![crash(cast.leader), Fault::Mend];
        if cast.leader == cast.subject {
            faults.extend([Fault::Start { id: cast.leader }, crash(cast.others[0])]);
        }
        stage.after(2 * MOMENT, faults)
    },
];

/// One of three voters is dead. The operators remove a live one, or replace the dead one by a replica that dies as soon
/// as the voters change.
pub(in crate::story) const DEAD_VOTER: StoryEntry = StoryEntry {
    name: "dead-voter",
    transfers: false,
    replicas: Some(3),
    tell: Tell::Raft(|random| story(3, DEAD_VOTER_SCENES, Ending::Commits, random)),
};

/// Longer than any election timeout of a plan, microseconds.
const SILENT: u64 = 300_000;

const DEAD_VOTER_SCENES: &[Scene] = &[
    |cast, _| Some(vec![crash(cast.others[0])]),
    |cast, stage| {
        let (dead, live) = (Whom::Replica(cast.others[0]), Whom::Replica(cast.others[1]));
        let wish = *cast.random.pick(&[Wish::Replace(dead), Wish::Remove(live)]);
        stage.after(SILENT, vec![Fault::Wish(wish)])
    },
    |cast, stage| {
        let is_over = stage.changing_leader(cast).is_some() || stage.waited >= 3 * SILENT;
        is_over.then(|| vec![crash(cast.spare)])
    },
    |_, stage| stage.after(SILENT, Vec::new()),
];
