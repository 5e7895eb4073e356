//! The mistakes in judging headers.

use super::members::QUIET;
use super::{Mistake, RunShape, mistake};
use crate::plan::StoryChoice;
use crate::plan::Switch;
use crate::world::browsing;

const PROVEN: &[&str] = &[browsing::NAME];

/// A key leaves the cluster, and nothing fails.
const ROTATION: &[RunShape] = &[RunShape { wish: Some("rotate"), ..QUIET }];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "header-at-any-height",
        "former members may sign a block above the end of their epoch",
        PROVEN,
        ROTATION,
    ),
    mistake(
        "header-of-any-time",
        "former members may date a block after the end of their epoch",
        PROVEN,
        ROTATION,
    ),
    mistake(
        "end-with-another-header",
        "former members may sign another last block of their epoch",
        PROVEN,
        ROTATION,
    ),
    mistake(
        "end-with-another-root",
        "former members may certify another state at the end of their epoch",
        PROVEN,
        ROTATION,
    ),
    mistake(
        "browser-trusts-former-members",
        "a browser calls a header proven without the present voters",
        PROVEN,
        ROTATION,
    ),
    mistake(
        "former-key-confirms",
        "a key that does not vote counts for the agreement on a header",
        PROVEN,
        ROTATION,
    ),
    mistake("pin-ignores-time", "a receipt below a pin may be dated after it", PROVEN, ROTATION),
    mistake(
        "attests-below-a-gap",
        "a replica attests its own blocks below a transferred state before they are linked to it",
        &["agreement"],
        &[RunShape {
            story: StoryChoice::Story("damage-below-a-gap"),
            wish: Some("limit"),
            pruning: Switch::Always,
            ..QUIET
        }],
    ),
];
