//! Mistakes that were written without a look at the attackers. They are searched for with the seeds of a default hunt.

use super::{Mistake, SEED, Shape, mistake};
use crate::plan::coordination::Coordination;
use crate::plan::members::Changes;
use crate::plan::pruning::Pruning;
use crate::plan::short::Length;
use conclave_config::Protocol;

const PBFT: Shape = Shape {
    changes: Changes::Random,
    pruning: Pruning::Random,
    coordination: Coordination::Random,
    length: Length::Mixed,
    ..SEED
};
pub(super) const TENDERMINT: Shape = Shape { protocol: Protocol::Tendermint, ..PBFT };
const RAFT: Shape = Shape { protocol: Protocol::Raft, ..PBFT };

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "old-view-changes-reused",
        "a NEW-VIEW may rest on VIEW-CHANGEs of another view",
        &["liveness"],
        &[PBFT],
    ),
    mistake(
        "start-ends-view-change",
        "a replica that restarts during a view change takes the view for entered",
        &["nothing panics"],
        &[PBFT],
    ),
    mistake(
        "renewed-lock-not-journaled",
        "locking the same batch in a later round is not journaled",
        &["votes are journaled"],
        &[TENDERMINT],
    ),
    mistake(
        "round-forgotten-at-start",
        "a restart returns to round 0",
        &["liveness"],
        &[TENDERMINT],
    ),
    mistake(
        "signer-counted-twice",
        "a certificate may list one signer several times",
        &["only proofs pass"],
        &[PBFT],
    ),
    mistake(
        "raft-match-outlasts-term",
        "a follower keeps how far its log matched the previous leader's",
        &["state machine safety"],
        &[RAFT],
    ),
    mistake(
        "raft-earlier-vote-counted",
        "a candidate counts a vote of an earlier term",
        &["log matching"],
        &[RAFT],
    ),
    mistake(
        "owner-of-another-replica",
        "any owner passes for the owner of a replica",
        &["governance"],
        &[PBFT],
    ),
    mistake(
        "renewal-keeps-tally",
        "a renewal keeps the votes to end the lease",
        &["results equal the model's"],
        &[PBFT],
    ),
    mistake(
        "parent-hash-not-compared",
        "a header passes for a parent whatever its hash",
        &["proven means true"],
        &[PBFT],
    ),
];
