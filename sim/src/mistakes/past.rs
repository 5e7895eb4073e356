//! The mistakes in reading the past.

use super::members::QUIET;
use super::{Mistake, RunShape, mistake};
use crate::plan::Switch;
use crate::world::past;

const PAST: &[&str] = &[past::NAME];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "index-ignores-deletes",
        "the index of the past has no rows for deletes",
        PAST,
        &[QUIET],
    ),
    mistake(
        "past-pages-not-compared",
        "a reader takes a page of the past that only one replica has sent",
        PAST,
        &[QUIET],
    ),
    mistake(
        "past-skips-missing-blocks",
        "a replica lists the changes of a period without the blocks that it has pruned",
        PAST,
        &[RunShape { pruning: Switch::Always, ..QUIET }],
    ),
    mistake(
        "extract-end-not-signed",
        "a page's signature does not say whether another page follows",
        PAST,
        &[QUIET],
    ),
    mistake(
        "extract-of-any-block",
        "a voter signs an extract for a header that its ledger does not have",
        PAST,
        &[QUIET],
    ),
    mistake(
        "extract-of-any-date",
        "an extract's date need not lie between its blocks",
        PAST,
        &[QUIET],
    ),
    mistake(
        "extract-rows-not-signed",
        "a page's signature does not cover its rows",
        PAST,
        &[QUIET],
    ),
    mistake(
        "extract-scope-not-signed",
        "a page's signature covers neither the keys nor the time",
        PAST,
        &[QUIET],
    ),
    mistake(
        "extract-start-not-signed",
        "a page's signature does not say where the page begins",
        PAST,
        &[QUIET],
    ),
    mistake(
        "extract-with-f-signers",
        "a verifier accepts an extract that f voters have signed",
        PAST,
        &[QUIET],
    ),
];
