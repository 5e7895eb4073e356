//! The mistakes in bundles.

use super::members::{QUIET, lying};
use super::{Mistake, RunShape, mistake};
use crate::plan::Switch;

const FORGED: &[RunShape] = &[lying("bundle-forging-client"), lying("bundle-forger")];

/// The cluster stays at version 1.
const fn unswitched(attack: &'static str) -> RunShape {
    RunShape { changes: Switch::Never, ..lying(attack) }
}

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "bundle-remembered-without-key",
        "a root that one client signed counts for every client",
        &["bundles", "validity"],
        &[lying("bundle-forger")],
    ),
    mistake(
        "bundle-remembered-without-root",
        "a known signature counts for any request and any path",
        &["bundles", "validity"],
        FORGED,
    ),
    mistake(
        "bundle-remembered-without-signature",
        "a known root counts with any signature",
        &["bundles"],
        FORGED,
    ),
    mistake(
        "bundle-queued-before-switch",
        "a replica takes in bundled requests before its switch",
        &["bundles"],
        &[unswitched("bundle-forging-client")],
    ),
    mistake(
        "bundle-prepared-before-switch",
        "backups vote for bundled requests before the switch",
        &["bundles"],
        &[unswitched("bundle-forger")],
    ),
    mistake(
        "bundle-taken-for-forgery",
        "a proposal with a genuine bundled request is evidence",
        &["bundles"],
        &[QUIET],
    ),
];
