//! The mistakes in proofs of rows and in anchors.

use super::authority::GOVERNANCE;
use super::members::QUIET;
use super::rights::DRAWN;
use super::{Mistake, RunShape, mistake};
use crate::check::receipt_facts;
use crate::world::browsing;

const PROVEN: &[&str] = &[browsing::NAME];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "proof-of-an-old-state",
        "a checkpoint below the read proves a value",
        PROVEN,
        &[QUIET],
    ),
    mistake("row-of-another-key", "any row passes for the one that is meant", PROVEN, &[QUIET]),
    mistake("value-proven-to-an-owner", "an owner gets rows of the store", PROVEN, &[QUIET]),
    mistake("header-beside-its-anchor", "an anchor proves any header", PROVEN, &[QUIET]),
    mistake(
        "vote-of-a-client",
        "a client's row names the organization behind an operation of governance",
        PROVEN,
        &[RunShape { wish: Some("clients"), ..QUIET }],
    ),
    mistake(
        "rows-of-earlier-members",
        "a checkpoint of former members may stand beside attestations",
        PROVEN,
        &[RunShape { wish: Some("rotate"), ..QUIET }],
    ),
    mistake(
        "version-of-an-old-state",
        "a state before a call proves the application's version",
        PROVEN,
        &[RunShape { application: Some("probe"), ..QUIET }],
    ),
    mistake(
        "version-of-the-whole-block",
        "a receipt names a version that was deployed later in the call's block",
        GOVERNANCE,
        DRAWN,
    ),
    mistake(
        "version-of-a-failed-deployment",
        "a receipt names a version whose deployment failed",
        GOVERNANCE,
        DRAWN,
    ),
    mistake(
        "time-of-the-checkpoint",
        "a receipt without attestations dates its request at the checkpoint",
        &[receipt_facts::NAME],
        DRAWN,
    ),
    mistake(
        "proven-value-is-as-old-as-its-key",
        "the proof of a value gives the block that created the key as that of its last change",
        &[receipt_facts::NAME],
        DRAWN,
    ),
    mistake(
        "invented-past-anchored",
        "an owner's headers need not lead to the lowest anchor",
        &["governance"],
        &[RunShape { wish: Some("invented-past"), ..QUIET }],
    ),
];
