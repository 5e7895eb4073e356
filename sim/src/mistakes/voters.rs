//! The mistakes in Raft's changes of versions and voters.

use super::{FAULTS, Mistake, RunShape, mistake, told};
use crate::plan::Switch;
use conclave_protocol::protocols::EngineKind;

/// The members change during faults.
const FAULTY: RunShape = RunShape { protocol: EngineKind::Raft, changes: Switch::Always, ..FAULTS };

/// This story with so many voters, and no other faults.
const fn among(voters: u16, story: &'static str) -> RunShape {
    RunShape {
        protocol: EngineKind::Raft,
        replicas: Some(voters),
        changes: Switch::Always,
        ..told(story)
    }
}

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "raft-switch-journaled-without-consent",
        "a follower journals a switch without its operator's consent",
        &["switches need consent"],
        &[RunShape { calm: true, replicas: Some(3), ..FAULTY }],
    ),
    mistake(
        "raft-change-before-execution",
        "a leader appends a change before it has executed its log",
        &["state machine safety"],
        &[among(3, "void-promotion")],
    ),
    mistake(
        "raft-overwritten-change-kept",
        "a change stays in force after another leader has overwritten it",
        &["state machine safety"],
        &[among(3, "void-promotion")],
    ),
    mistake(
        "raft-changes-forgotten-at-a-start",
        "a start takes the voters from the base of the log",
        &["state machine safety"],
        &[among(3, "unknown-promotion"), FAULTY],
    ),
    mistake(
        "raft-uncommitted-removal-sent",
        "a voter is sent its removal before that is committed",
        &["liveness"],
        &[among(4, "lone-removal")],
    ),
    mistake(
        "raft-leader-removes-itself",
        "a leader appends its own removal",
        &["liveness"],
        &[among(4, "lone-removal")],
    ),
    mistake(
        "raft-change-without-live-majority",
        "a leader appends a change although it hears no majority of the next voters",
        &["liveness"],
        &[among(3, "dead-voter")],
    ),
    mistake(
        "raft-replacement-in-the-wrong-order",
        "a replacement removes a silent voter last, and a live one first",
        &["liveness"],
        &[among(3, "dead-voter")],
    ),
    mistake(
        "raft-learner-refuses-votes",
        "a replica that its own log does not have as a voter grants no vote",
        &["liveness"],
        &[among(3, "unknown-promotion")],
    ),
    mistake(
        "raft-learner-counted",
        "learners and observers count for majorities",
        &[
            "leader completeness",
            "state machine safety",
            "leases",
            "linearizable reads",
            "durability",
        ],
        &[among(3, "lone-learner")],
    ),
    mistake(
        "raft-promotion-before-the-list",
        "a key becomes a voter's before the other voters have stored it",
        &["liveness"],
        &[among(3, "unknown-key")],
    ),
    mistake(
        "raft-lease-by-the-present-timeout",
        "a lease lasts by a timeout that followers may not know yet",
        &["leases"],
        &[among(3, "longer-lease")],
    ),
];
