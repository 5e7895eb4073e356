//! Bugs that hunts have found in the product.

use super::{Mistake, RunShape, mistake, with};
use crate::plan::{Length, Switch};
use crate::world::slow_links::LIARS_RAISE_NOTHING;
use conclave_protocol::protocols::EngineKind;

const SPLICED: &[RunShape] = &[RunShape {
    protocol: EngineKind::Tendermint,
    calm: true,
    length: Length::Short,
    ..with("splicer")
}];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "only-timers-raise-timeout",
        "a primary that gives up its own slow proposal does not count towards the learned timeout",
        &["liveness"],
        &[RunShape {
            calm: true,
            slow_links: Switch::Always,
            length: Length::Short,
            ..with("large-forwarder")
        }],
    ),
    mistake(
        "status-later-than-timeout",
        "a proposer that is a height behind asks for help only after a short timeout has expired",
        &[LIARS_RAISE_NOTHING],
        SPLICED,
    ),
    mistake(
        "no-status-while-proposal-is-late",
        "a proposer that lacks a batch does not learn in time who has it",
        &[LIARS_RAISE_NOTHING],
        SPLICED,
    ),
];
