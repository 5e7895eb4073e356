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
];
