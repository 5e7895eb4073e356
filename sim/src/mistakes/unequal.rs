//! The mistakes that only unequal clients and members show.

use super::{Mistake, RunShape, SEED, mistake};
use crate::plan::Unequal::{
    self, Calls, Clients, Drip, FalseAlarm, Far, Junk, Needed, OneReplyShort, Pauses, SlowMember,
    SlowPeer,
};
use crate::world::unequal::{
    KEEPS_LEADER, RETURNS_QUICKLY, SHARES_OVERLOAD, TIMEOUTS_RECOVER, USES_CAPACITY,
};
use conclave_protocol::protocols::EngineKind;

pub(super) const fn of(unequal: Unequal) -> RunShape {
    RunShape { unequal: Some(unequal), ..SEED }
}

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "share-falls-without-delay",
        "a second client limits a busy one although batches are on time",
        &[USES_CAPACITY],
        &[of(Clients)],
    ),
    mistake(
        "share-never-rises",
        "a busy client stays limited after an overload",
        &[USES_CAPACITY],
        &[of(Clients)],
    ),
    mistake(
        "share-never-falls",
        "a busy client queues as much work as it likes",
        &[SHARES_OVERLOAD],
        &[of(Clients)],
    ),
    mistake(
        "batch-waits-to-grow",
        "between distant hosts a batch waits until it equals those in flight",
        &[USES_CAPACITY],
        &[of(Clients)],
    ),
    mistake(
        "small-batches-under-overload",
        "batches leave by the clock although the ledger is behind",
        &[SHARES_OVERLOAD, USES_CAPACITY],
        &[of(Calls)],
    ),
    mistake(
        "timeout-ignores-distance",
        "the timeout may be shorter than the messages of a write take",
        &[KEEPS_LEADER],
        &[of(Far)],
    ),
    mistake(
        "link-is-never-slow",
        "a member fetches copies although the transfers of f+1 peers have been slow",
        &[RETURNS_QUICKLY],
        &[of(FalseAlarm)],
    ),
    mistake(
        "fetch-ignores-arriving-bytes",
        "the next peer is asked while the first is still sending",
        &[RETURNS_QUICKLY],
        &[of(SlowMember)],
    ),
    mistake(
        "overtaken-proposal-dropped",
        "a proposal that arrives after its COMMITs is dropped, and then fetched",
        &[RETURNS_QUICKLY],
        &[of(SlowMember)],
    ),
    mistake(
        "slow-peer-has-no-rival",
        "a member with a fast link stays with a slow peer",
        &[RETURNS_QUICKLY],
        &[of(SlowPeer)],
    ),
    mistake(
        "known-batches-slow-a-run",
        "a quick peer seems slow, because some of its batches were here already",
        &[RETURNS_QUICKLY],
        &[of(SlowPeer)],
    ),
    mistake(
        "dripped-bytes-buy-time",
        "a peer that drips bytes is waited for like one that sends",
        &[RETURNS_QUICKLY],
        &[of(Drip)],
    ),
    mistake(
        "one-slow-peer-is-awaited",
        "fetches wait for half a minute while a liar sends bytes",
        &[RETURNS_QUICKLY, USES_CAPACITY],
        &[of(Junk), of(OneReplyShort)],
    ),
    mistake(
        "needed-replica-awaits-bytes",
        "fetches wait for a liar's bytes although the others need this replica's CHECKPOINT",
        &[RETURNS_QUICKLY],
        &[of(Needed)],
    ),
    mistake(
        "raft-silence-counts-as-response-time",
        "each wait of a follower for entries lengthens the next one",
        &[RETURNS_QUICKLY],
        &[RunShape { protocol: EngineKind::Raft, ..of(SlowMember) }],
    ),
    mistake(
        "timeout-outlasts-its-cause",
        "after an outage the timeout falls as slowly as after a slow transfer",
        &[TIMEOUTS_RECOVER],
        &[of(Pauses)],
    ),
    mistake(
        "raft-pauses-are-remembered",
        "pauses of the leader lengthen the election timeout for minutes",
        &[TIMEOUTS_RECOVER],
        &[RunShape { protocol: EngineKind::Raft, ..of(Pauses) }],
    ),
];
