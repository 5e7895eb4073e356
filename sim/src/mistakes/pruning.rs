//! The mistakes in pruning.

use super::{FAULTS, Mistake, RunShape, Who, mistake};
use crate::plan::Switch;

/// Replicas prune during faults.
const PRUNING: RunShape = RunShape { changes: Switch::Always, pruning: Switch::Always, ..FAULTS };

const SERVES: &[&str] = &["a state takes the place of pruned blocks"];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "pruned-above-snapshot",
        "blocks above the own snapshot are pruned",
        SERVES,
        &[PRUNING],
    ),
    mistake(
        "pruned-above-pin",
        "blocks above a state that a peer reads are pruned",
        SERVES,
        &[PRUNING],
    ),
    mistake(
        "pruned-before-archived",
        "blocks are pruned that the archive has not read back",
        &["only archived blocks are pruned"],
        &[PRUNING],
    ),
    mistake(
        "snapshot-not-served",
        "a replica that restarts does not serve its snapshot",
        SERVES,
        &[PRUNING],
    ),
    mistake(
        "pruned-blocks-awaited",
        "a replica that is only a little behind waits for blocks that its peers have pruned",
        &["liveness", "catching up"],
        &[PRUNING],
    ),
    mistake(
        "filled-below-floor",
        "filling goes on below the floor",
        &["the floor is where blocks begin"],
        &[PRUNING],
    ),
    mistake(
        "epoch-ends-pruned",
        "the ends of epochs are pruned with their blocks",
        &["a pruned ledger verifies", "liveness", "catching up"],
        &[PRUNING],
    ),
    mistake(
        "pruned-request-executed-again",
        "a request whose block is pruned counts as new",
        &["exactly once", "agreement"],
        &[RunShape { attack: Who::Named("backup-replayer"), ..PRUNING }, PRUNING],
    ),
];
