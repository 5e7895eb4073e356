//! The mistakes in disputes and in the rebuilding of a ledger.

use super::{Mistake, RunShape, mistake, told, with};
use crate::check::DISPUTES;

const SPLIT: &[RunShape] = &[told("split-ledgers")];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "dispute-unnoticed",
        "a replica ignores f+1 CHECKPOINTs that differ from its own",
        &[DISPUTES],
        SPLIT,
    ),
    mistake(
        "one-voter-disputes",
        "a single CHECKPOINT that differs silences a replica",
        &[DISPUTES],
        &[RunShape { calm: true, ..with("checkpoint-liar") }],
    ),
    mistake(
        "disputed-replica-attests",
        "a disputed replica attests the blocks that it executes",
        &[DISPUTES],
        SPLIT,
    ),
    mistake(
        "disputed-replica-serves-reads",
        "a disputed replica replies to reads",
        &[DISPUTES],
        SPLIT,
    ),
    mistake(
        "disputed-replica-takes-requests",
        "a disputed replica takes new requests",
        &[DISPUTES],
        SPLIT,
    ),
    mistake("dispute-not-synced", "a power failure can end a dispute", &[DISPUTES], SPLIT),
    mistake(
        "dispute-never-ends",
        "a stable checkpoint does not end a dispute",
        &["liveness"],
        SPLIT,
    ),
    mistake(
        "rebuild-stops-at-stable",
        "a rebuilt ledger ends below the CHECKPOINTs that its replica has signed",
        &["accountability"],
        SPLIT,
    ),
];
