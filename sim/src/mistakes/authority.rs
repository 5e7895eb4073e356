//! The mistakes in published keys, takeovers, limited clients and the other rules of cluster version 5.

use super::applications::PROBED;
use super::members::QUIET;
use super::{Mistake, RunShape, mistake};
use crate::application::{RESULTS, ROWS};
use crate::check::seals;
use crate::plan::Length;

pub(super) const GOVERNANCE: &[&str] = &["governance"];

const SEALED: &[RunShape] = &[RunShape { wish: Some("seal"), ..QUIET }];
const ABANDONED: &[RunShape] = &[RunShape { wish: Some("abandon-seal"), ..QUIET }];
pub(super) const MODULE: &[RunShape] =
    &[RunShape { application: Some("module"), calm: true, length: Length::Short, ..PROBED }];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "version-5-before-switch",
        "a cluster of version 4 executes the operations of version 5",
        GOVERNANCE,
        &[RunShape { wish: Some("upkeep"), calm: false, ..QUIET }],
    ),
    mistake(
        "published-key-replaces-none",
        "the key before a published one may still become a recipient",
        GOVERNANCE,
        ABANDONED,
    ),
    mistake(
        "key-number-published-twice",
        "a published key may have the number of the last one",
        GOVERNANCE,
        ABANDONED,
    ),
    mistake(
        "living-seal-taken-over",
        "a seal may be taken over while its signer is an owner",
        GOVERNANCE,
        ABANDONED,
    ),
    mistake(
        "outsider-takes-over-first",
        "an outsider may take a seal over although a recipient holds its prefix",
        GOVERNANCE,
        ABANDONED,
    ),
    mistake(
        "taken-seal-keeps-recipients",
        "a takeover may keep an expelled recipient or a replaced key",
        GOVERNANCE,
        ABANDONED,
    ),
    mistake(
        "taken-seal-trusted-at-first-sight",
        "a new home writes under a seal that was taken over",
        &[seals::NAME],
        SEALED,
    ),
    mistake(
        "any-seal-suits-the-readers",
        "a client that names its readers writes under a seal with others",
        &[seals::NAME],
        SEALED,
    ),
    mistake(
        "old-upgrade-stays-open",
        "an open upgrade can undo a later configuration",
        &[RESULTS],
        MODULE,
    ),
    mistake(
        "second-reservation-closes-nothing",
        "a second reservation leaves the prefix of the events open",
        &[ROWS],
        &[RunShape { calm: true, ..PROBED }],
    ),
    mistake(
        "limited-client-calls-all",
        "a limited client may call every application",
        GOVERNANCE,
        MODULE,
    ),
    mistake(
        "admin-grants-other-applications",
        "a limited admin may grant any application",
        GOVERNANCE,
        MODULE,
    ),
    mistake("limit-not-inherited", "a limited admin adds unlimited clients", GOVERNANCE, MODULE),
];
