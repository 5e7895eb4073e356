//! The mistakes in quorum reads and direct reads.

use super::{ANY, FAULTS, Mistake, RAFT, RunShape, mistake, told, with};
use crate::plan::Switch;

const CHECK: &[&str] = &["quorum reads"];

/// One of four replicas lies in reads, and nothing else goes wrong.
const LIAR: &[RunShape] = &[RunShape { calm: true, replicas: Some(4), ..with("read-liar") }];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "read-ignores-prepared-slots",
        "a replica replies to a read before it has executed what it has prepared",
        CHECK,
        ANY,
    ),
    mistake(
        "read-ignores-earlier-views",
        "a read waits only for slots that were prepared in the present view",
        CHECK,
        &[told("two-certificates")],
    ),
    mistake(
        "read-ignores-stable-checkpoint",
        "a replica replies to a read from a ledger below its stable checkpoint",
        CHECK,
        &[FAULTS, told("forgets-twice")],
    ),
    mistake(
        "read-served-without-journal",
        "a replica that has lost its journal replies to reads",
        CHECK,
        &[told("forgets-twice")],
    ),
    mistake("read-quorum-too-small", "a client accepts a read from f+1 replicas", CHECK, ANY),
    mistake(
        "read-of-other-voters-counted",
        "a client counts replies from states with other voters than it knows",
        CHECK,
        &[RunShape { changes: Switch::Always, wish: Some("add"), calm: true, ..FAULTS }],
    ),
    mistake(
        "read-results-not-compared",
        "a client accepts a read from a quorum whose results differ",
        &["linearizability"],
        LIAR,
    ),
    mistake(
        "read-height-of-one-replica",
        "a client takes the highest height that a replica names for a read",
        CHECK,
        LIAR,
    ),
    mistake(
        "read-waits-for-ever",
        "a read that gets too few replies is never ordered",
        &["liveness"],
        ANY,
    ),
    mistake(
        "stale-read-of-one-replica",
        "a client accepts a stale read from one replica although replicas may lie",
        &["stale reads"],
        LIAR,
    ),
    mistake(
        "stale-read-height-of-one-replica",
        "a client takes the highest height that a replica names for a stale read",
        &["stale reads"],
        LIAR,
    ),
    mistake(
        "read-sent-on-as-stale",
        "a client that a replica refers to the leader asks for a stale read from then on",
        &["linearizable reads", "leases"],
        RAFT,
    ),
];
