//! The mistakes in planned stops, transfers and the yielding of far leaders.

use super::unequal::of;
use super::{Mistake, RunShape, mistake};
use crate::check::keeping;
use crate::plan::Unequal::{
    AbruptRestart, FarLeader, FeignedDistance, HastyRestart, LateNomination, NamedLeader,
    RollingRestart, Transfer,
};
use crate::world::unequal::{ALL_VOTE, HANDS_OVER, KEEPS_LEADER, LEADS_FROM_NEAR, NAMED_LEADS};
use conclave_protocol::protocols::EngineKind;

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "stopped-primary-awaited",
        "backups wait for a primary that has closed its connections in order to stop",
        &[HANDS_OVER],
        &[of(AbruptRestart)],
    ),
    mistake(
        "unwitnessed-stop-counts",
        "a backup leaves the view alone, for a stop of the primary that its peers have not seen",
        &[ALL_VOTE],
        &[of(HastyRestart)],
    ),
    mistake(
        "stop-counts-as-suspect",
        "a backup takes the primary's stop for part of a quorum, and leaves the view alone",
        &[ALL_VOTE],
        &[of(HastyRestart)],
    ),
    mistake(
        "stopped-proposer-awaited",
        "the turn of a replica that has stopped costs a timeout",
        &[HANDS_OVER],
        &[RunShape { protocol: EngineKind::Tendermint, ..of(RollingRestart) }],
    ),
    mistake(
        "return-announced-late",
        "a replica that has caught up proposes while others still skip its turns",
        &[HANDS_OVER],
        &[RunShape { protocol: EngineKind::Tendermint, ..of(RollingRestart) }],
    ),
    mistake(
        "return-without-quorum",
        "a replica gets its turns back from the first peer that reaches it, while the others skip them",
        &[HANDS_OVER],
        &[RunShape { protocol: EngineKind::Tendermint, ..of(RollingRestart) }],
    ),
    mistake(
        "returning-replica-waits-to-fetch",
        "a replica that has started waits before it fetches a few missing blocks",
        &[HANDS_OVER],
        &[RunShape { protocol: EngineKind::Tendermint, ..of(RollingRestart) }],
    ),
    mistake(
        "missing-successor-awaited",
        "a hand-over waits for a successor that is not connected",
        &[HANDS_OVER],
        &[of(Transfer)],
    ),
    mistake(
        "silent-successor-awaited",
        "a hand-over waits for a successor that hangs, until its connection times out",
        &[HANDS_OVER],
        &[of(Transfer)],
    ),
    mistake(
        "far-leader-stays",
        "a far leader keeps the lead",
        &[LEADS_FROM_NEAR],
        &[of(FarLeader)],
    ),
    mistake(
        "client-stays-with-former-leader",
        "a client keeps writing to a leader that has handed over",
        &[LEADS_FROM_NEAR],
        &[RunShape { protocol: EngineKind::Raft, ..of(FarLeader) }],
    ),
    mistake(
        "named-leader-yields",
        "a far leader undoes the transfer by which an operator has named it",
        &[NAMED_LEADS],
        &[of(NamedLeader)],
    ),
    mistake(
        "old-nomination-counts",
        "a liar that once led deposes a settled primary",
        &[NAMED_LEADS],
        &[of(LateNomination)],
    ),
    mistake(
        "f-plus-one-find-a-leader-far",
        "a liar and one distant peer make a leader yield",
        &[KEEPS_LEADER, keeping::NAME],
        &[of(FeignedDistance)],
    ),
];
