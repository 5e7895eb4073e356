//! The mistakes in independent replicas, in the clients that demand their word, and in verdicts.

use super::{Mistake, RunShape, SEED, mistake};
use crate::world::collusion::{CLIENTS, EVIDENCE, LEDGER};
use conclave_protocol::protocols::EngineKind;

const fn against(colluders: u16) -> [RunShape; 2] {
    let shape = RunShape { colluders: Some(colluders), ..SEED };
    [shape, RunShape { protocol: EngineKind::Tendermint, ..shape }]
}

const TWO: &[RunShape] = &against(2);
const THREE: &[RunShape] = &against(3);

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "independent-trusts-signatures",
        "an independent replica executes a decided batch unchecked",
        &[LEDGER],
        THREE,
    ),
    mistake(
        "independent-fetches-state",
        "an independent replica installs a quorum's state",
        &[LEDGER],
        THREE,
    ),
    mistake(
        "independent-sets-aside",
        "an independent replica gives up its blocks for a quorum's",
        &[LEDGER],
        TWO,
    ),
    mistake(
        "result-without-own-replica",
        "a client accepts a result of f+1 others",
        &[CLIENTS],
        TWO,
    ),
    mistake(
        "read-without-own-replica",
        "a client accepts a read or a page of the others",
        &[CLIENTS],
        TWO,
    ),
    mistake(
        "watch-without-own-replica",
        "a client accepts a change of f+1 others",
        &[CLIENTS],
        TWO,
    ),
    mistake(
        "barrier-below-own-replica",
        "a quorum can make a client read an old revision",
        &[CLIENTS],
        THREE,
    ),
    mistake(
        "victim-of-a-fork-is-guilty",
        "two attestations of one height prove guilt",
        &[EVIDENCE],
        TWO,
    ),
];
