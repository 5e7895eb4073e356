//! The mistakes in the leader changes of Paxos, VSR and ZAB.

use super::{ELECTIONS, Mistake, RunShape, mistake, told};
use crate::plan::Switch;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::protocols::Relative::{self, Paxos, Vsr, Zab};

/// Faults of all kinds, and faults of elections only.
const fn elections(relative: Relative) -> [RunShape; 3] {
    let shape = RunShape { relative: Some(relative), ..ELECTIONS };
    [
        shape,
        RunShape { calm: true, replicas: Some(3), ..shape },
        RunShape { calm: true, replicas: Some(5), ..shape },
    ]
}

/// This story with so many voters, and no other faults.
const fn among(voters: u16, relative: Relative, story: &'static str) -> RunShape {
    RunShape {
        protocol: EngineKind::Raft,
        relative: Some(relative),
        replicas: Some(voters),
        changes: Switch::Always,
        ..told(story)
    }
}

const LOSES_ENTRIES: &[&str] = &["leader completeness", "state machine safety", "nothing panics"];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "takeover-two-promises",
        "a replica promises one term to two candidates",
        &["election safety", "log matching"],
        &elections(Zab),
    ),
    mistake(
        "takeover-stands-again",
        "a replica stands for a term in which it has voted for itself before",
        &["election safety", "log matching"],
        &elections(Vsr),
    ),
    mistake(
        "takeover-leads-before-it-pulls",
        "a candidate leads with a log that ends before a majority's",
        &["leader completeness"],
        &elections(Paxos),
    ),
    mistake(
        "takeover-counts-earlier-voters",
        "a candidate counts promises without the changes of voters that it has pulled",
        &["election safety"],
        &[among(3, Paxos, "pulled-promotion")],
    ),
    mistake(
        "takeover-late-entries-taken",
        "a replica takes pulled entries after its candidacy",
        LOSES_ENTRIES,
        &elections(Paxos),
    ),
    mistake(
        "takeover-while-a-leader-is-heard",
        "a replica polls and promises although it hears a leader",
        &["leases"],
        &elections(Paxos),
    ),
    mistake(
        "paxos-no-poll",
        "a replica takes a ballot without asking who misses the leader",
        &["pre-vote"],
        &elections(Paxos),
    ),
    mistake(
        "takeover-successor-unmarked",
        "a successor does not say that the leader has named it",
        &["writes pause briefly", "pre-vote"],
        &[among(3, Vsr, "named-successor")],
    ),
    mistake(
        "paxos-successor-overrides-any-leader",
        "a named successor gets promises from the followers of a later leader",
        &["leases"],
        &[among(5, Paxos, "late-successor")],
    ),
    mistake(
        "takeover-never-given-up",
        "a candidate that cannot pull stands again and again",
        &["liveness"],
        &[among(3, Paxos, "far-behind")],
    ),
    mistake(
        "takeover-without-learners",
        "a learner neither polls nor promises",
        &["liveness"],
        &[among(3, Vsr, "unknown-promotion")],
    ),
    mistake(
        "vsr-primary-by-own-log",
        "each replica takes the next primary from its own list of voters",
        &["liveness"],
        &[among(3, Vsr, "two-lists")],
    ),
    mistake(
        "zab-one-round",
        "replicas keep choosing a candidate that has died",
        &["liveness"],
        &[among(5, Zab, "dead-choice")],
    ),
];
