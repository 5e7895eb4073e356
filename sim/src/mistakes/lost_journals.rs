//! The mistakes in echoing the survivors, or adopting their log, after too many lost journals.

use super::{FAULTS, Mistake, RunShape, mistake};
use crate::check::{echoes, raft};
use crate::plan::Length;
use crate::world::adoption::KEPT;
use crate::world::lost_journals::{OLD_DISKS, REJOIN};
use conclave_protocol::protocols::EngineKind;

const PBFT: RunShape = RunShape { lost_journals: true, length: Length::Short, ..FAULTS };
const TENDERMINT: RunShape = RunShape { protocol: EngineKind::Tendermint, ..PBFT };
const RAFT: RunShape = RunShape { protocol: EngineKind::Raft, ..PBFT };
const BOTH: &[RunShape] = &[PBFT, TENDERMINT];

const ECHOES: &[&str] = &[echoes::NAME];

pub(super) const ALL: &[Mistake] = &[
    mistake("echo-of-too-few", "the survivors need not meet every quorum", ECHOES, BOTH),
    mistake("echo-of-one-survivor", "the vote of one survivor is echoed", ECHOES, BOTH),
    mistake(
        "opening-too-low",
        "an opening may contradict a forgotten vote",
        &["one signature for one slot"],
        BOTH,
    ),
    mistake(
        "opening-in-any-view",
        "another primary may build on an empty opening",
        ECHOES,
        &[PBFT],
    ),
    mistake(
        "view-changes-not-merged",
        "an echoed VIEW-CHANGE has the certificates of one survivor",
        ECHOES,
        &[PBFT],
    ),
    mistake("suspicions-not-echoed", "an echoing replica sends no SUSPECT", &[REJOIN], &[PBFT]),
    mistake(
        "split-votes-not-echoed",
        "an echoing replica stays silent if the survivors disagree",
        &[REJOIN],
        &[TENDERMINT],
    ),
    mistake(
        "checkpoint-echoed-unchecked",
        "a CHECKPOINT is echoed without the own ledger",
        ECHOES,
        BOTH,
    ),
    mistake(
        "opening-before-blocks",
        "a replica opens before it has the survivors' blocks",
        ECHOES,
        BOTH,
    ),
    mistake(
        "old-journal-outlives-rejoin",
        "a lost disk that returns follows its replica's Rejoin, and votes",
        &[OLD_DISKS],
        BOTH,
    ),
    mistake(
        "raft-adoption-ignores-ledger",
        "a ledger is set aside although it has blocks that the adopted log lacks",
        &[KEPT],
        &[RAFT],
    ),
    mistake(
        "raft-adoptions-share-a-term",
        "a second adoption of the same log uses the terms of the first",
        &[raft::voting::NAME, "log matching", "election safety"],
        &[RAFT],
    ),
    mistake(
        "raft-shorter-log-adopted",
        "any log of the newest term is adopted",
        &[KEPT],
        &[RunShape { replicas: Some(5), ..RAFT }],
    ),
];
