//! The mistakes in planned stops, transfers and the yielding of far leaders.

use super::unequal::{of, of_tendermint};
use super::{FAULTS, Mistake, RunShape, mistake};
use crate::check::goals::{HANDS_OVER, LEADS_FROM_NEAR};
use crate::check::{keeping, pbft};
use crate::plan::StoryChoice;
use crate::plan::Unequal::{
    AbruptRestart, FarLeader, FeignedDistance, HastyRestart, LateNomination, NamedLeader,
    RollingRestart, Transfer,
};
use crate::world::unequal::{KEEPS_LEADER, NAMED_LEADS};
use conclave_protocol::protocols::EngineKind;

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "stopped-primary-awaited",
        "backups wait for a primary that has closed its connections in order to stop",
        &[HANDS_OVER],
        &[of(AbruptRestart)],
    ),
    mistake(
        "suspect-not-journaled",
        "a replica that restarts forgets the SUSPECT for which a peer has left the view",
        &[pbft::journal::NAME],
        &[of(HastyRestart)],
    ),
    mistake(
        "suspect-is-withdrawn",
        "a replica that has left the view stays alone, because the others have no reason any more",
        &["catching up"],
        &[RunShape {
            story: StoryChoice::Story("forgotten-suspect"),
            replicas: Some(4),
            calm: true,
            ..FAULTS
        }],
    ),
    mistake(
        "stopped-proposer-awaited",
        "the turn of a replica that has stopped costs a timeout",
        &[HANDS_OVER],
        &[of_tendermint(RollingRestart)],
    ),
    mistake(
        "return-announced-late",
        "a replica that has caught up proposes while others still skip its turns",
        &[HANDS_OVER],
        &[of_tendermint(RollingRestart)],
    ),
    mistake(
        "return-without-quorum",
        "a replica gets its turns back from the first peer that reaches it, while the others skip them",
        &[HANDS_OVER],
        &[of_tendermint(RollingRestart)],
    ),
    mistake(
        "returning-replica-waits-to-fetch",
        "a replica that has started waits before it fetches a few missing blocks",
        &[HANDS_OVER],
        &[of_tendermint(RollingRestart)],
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
