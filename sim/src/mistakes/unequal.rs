//! The mistakes that only unequal clients and members show.

use super::{Mistake, RunShape, SEED, mistake};
use crate::check::goals::{
    FEW_TRANSFERS, RETURNS_QUICKLY, SHARES_OVERLOAD, TIMEOUTS_RECOVER, USES_CAPACITY,
};
use crate::plan::Unequal::{
    self, Calls, Clients, FalseAlarm, Far, Junk, LargeValue, Needed, OneReplyShort, Pauses,
    Replays, SlowMember, SlowPeer, Trickle,
};
use crate::world::unequal::KEEPS_LEADER;
use conclave_protocol::protocols::EngineKind;

pub(super) const fn of(unequal: Unequal) -> RunShape {
    RunShape { unequal: Some(unequal), ..SEED }
}

pub(super) const fn of_tendermint(unequal: Unequal) -> RunShape {
    RunShape { protocol: EngineKind::Tendermint, ..of(unequal) }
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
        "replays-take-turns",
        "a liar's replays take the turns of the clients that once sent them",
        &[USES_CAPACITY],
        &[of_tendermint(Replays), of(Replays)],
    ),
    mistake(
        "replayed-opening-displaces-a-new-one",
        "a liar that replays an old OpenSession keeps a new one with the same count from being ordered",
        &["liveness", USES_CAPACITY],
        &[of_tendermint(Replays), of(Replays)],
    ),
    mistake(
        "bytes-earn-no-time",
        "leaders fail until the timeout has doubled often enough for a large request",
        &[FEW_TRANSFERS],
        &[of_tendermint(LargeValue), of(LargeValue)],
    ),
    mistake(
        "any-bytes-earn-time",
        "a liar leads for as long as it sends bytes",
        &[USES_CAPACITY],
        &[of_tendermint(Trickle), of(Trickle)],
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
