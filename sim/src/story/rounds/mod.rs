//! The stories of Tendermint. Each steers one height of four replicas into the state for which a rule exists, mostly by
//! losing chosen messages, and says what the replicas have to do there.
//!
//! A to D are the proposers of that height's rounds 0 to 3. The checks watch as in every run; a story's own demands
//! count only where the run has no other faults.

mod script;
mod stage;

use self::script::Script;
use self::script::StoryStep::{self, Aim, Await, Busy, Demand, Lose, Require, Strike};
use self::stage::Role::{self, A, B, C, D};
use self::stage::RoundsStage;
use super::{StoryEntry, Tell, ask};
use crate::fabric::losses::Lost::{
    self, Certificate, Decided, Polka, Precommit, Prevote, Proposal,
};
use crate::fault::Fault;
use conclave_engines::tendermint::message::{PRECOMMIT, PREVOTE};

/// A story that takes these steps.
macro_rules! story {
    ($name:literal, $steps:ident) => {
        StoryEntry {
            name: $name,
            transfers: false,
            replicas: Some(4),
            tell: Tell::Tendermint(|_| Box::new(Script::new($steps))),
        }
    };
}

pub(super) const ALL: &[StoryEntry] = &[
    story!("good-heights", GOOD_HEIGHTS),
    story!("dead-proposer", DEAD_PROPOSER),
    story!("carried-lock", CARRIED_LOCK),
    story!("aged-lock", AGED_LOCK),
    story!("hidden-lock", HIDDEN_LOCK),
    story!("two-locks", TWO_LOCKS),
    story!("overruled-lock", OVERRULED_LOCK),
    story!("polka-in-precommit", POLKA_IN_PRECOMMIT),
    story!("missing-batch", MISSING_BATCH),
    story!("lone-decision", LONE_DECISION),
    story!("lost-precommits", LOST_PRECOMMITS),
    story!("abstainer", ABSTAINER),
    story!("dark-round", DARK_ROUND),
    story!("nil-laggard", NIL_LAGGARD),
    story!("late-entrant", LATE_ENTRANT),
    story!("lone-request", LONE_REQUEST),
    story!("late-copies", LATE_COPIES),
    story!("idle-rejoin", IDLE_REJOIN),
    story!("absent-rejoiner", ABSENT_REJOINER),
    story!("old-disks", OLD_DISKS),
];

const LIVENESS: &str = "liveness";

/// The property that a replica waits for a timeout exactly where waiting can help.
pub(crate) const PROMPT: &str = "rounds wait as long as they must";

/// The property that nothing is written or ordered without need.
pub(crate) const THRIFTY: &str = "no needless blocks or syncs";

const EVERYONE: &[Role] = Role::ALL;

/// All that would tell of a replica's votes and its lock.
const VOTES: &[Lost] = &[Prevote, Precommit, Polka];

/// The time in which a replica reacts to a message: a delay, two syncs and a tick. Milliseconds.
const REACTS_MS: u64 = 40;

/// The longest tick, by which a timer may seem to end early. Milliseconds.
const TICK_MS: u64 = 20;

/// Longer than the pauses of clients, milliseconds.
const RESTS_MS: u64 = 400;

const ALL_DECIDE: StoryStep =
    Demand(LIVENESS, "the height is not decided", |it| it.executed(EVERYONE, 0));

const MEND: StoryStep = Strike(|_| vec![Fault::Mend]);

/// The power of this replica fails for so many milliseconds.
fn crash(stage: &RoundsStage<'_>, role: Role, down_ms: u64) -> Fault {
    Fault::Crash { id: stage.id(role), boundary: None, down: down_ms * 1000 }
}

/// Longer than any story, milliseconds.
const FOR_GOOD_MS: u64 = 60_000;

/// Nothing fails. Each height costs one sync, and an idle cluster adds one block that asks for a checkpoint.
const GOOD_HEIGHTS: &[StoryStep] = &[
    Aim,
    Await(|it| it.executed(EVERYONE, 12)),
    // The height before counts too, and at most every fourth has a checkpoint.
    Require(THRIFTY, "a height costs more than one sync", |it| {
        it.writes() <= (it.highest() + 4 - it.course.height) * 5 / 4
    }),
    Busy(false),
    Await(|it| it.idle_ms() > 2_500),
    Require(THRIFTY, "an idle cluster makes blocks", |it| it.idle_blocks() <= 1),
];

/// A replica is down for three of its turns, which cost one timeout in all. Then it is back, and gets its turn again.
const DEAD_PROPOSER: &[StoryStep] = &[
    Aim,
    Await(|it| it.idle_ms() > 0),
    Strike(|it| vec![crash(it, B, FOR_GOOD_MS)]),
    Demand(LIVENESS, "three replicas stall", |it| it.executed(&[A, C, D], 9)),
    Require(PROMPT, "a dead proposer costs several timeouts", |it| it.failed_rounds() <= 1),
    Strike(|it| vec![Fault::Start { id: it.id(B) }]),
    Demand(PROMPT, "a proposer that is back is skipped", |it| !it.is_skipped(B)),
];

/// B alone sees the polka and locks. The others give the round up, but wait for a late precommit before they leave it.
/// Then B proposes its batch again.
const CARRIED_LOCK: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[D]),
    Lose(VOTES, 0, &[B], EVERYONE),
    Await(|it| it.voted_for_batch(B, PRECOMMIT, 0)),
    Await(|it| [A, C, D].iter().any(|role| it.voted(&[*role], PRECOMMIT, 0))),
    Demand(LIVENESS, "round 1 does not begin", |it| it.voted(&[B], PREVOTE, 1)),
    Require(PROMPT, "a round with a lock ends at once", |it| {
        it.course.waited_ms + 2 * TICK_MS >= it.timeout_ms() / 4
    }),
    ALL_DECIDE,
];

/// The same, and all clocks pass the batch's window before it is proposed again.
const AGED_LOCK: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[D]),
    Lose(VOTES, 0, &[B], EVERYONE),
    Await(|it| it.voted_for_batch(B, PRECOMMIT, 0)),
    Strike(|_| (0..4).map(|id| Fault::Clock { id, skew_ms: 12_000 }).collect()),
    ALL_DECIDE,
];

/// D alone locks, restarts, and precommits nil in round 1. It still has to refuse the new batch of round 2.
const HIDDEN_LOCK: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[C]),
    Lose(VOTES, 0, &[D], EVERYONE),
    Lose(&[Proposal], 1, &[B], EVERYONE),
    Await(|it| it.voted_for_batch(D, PRECOMMIT, 0)),
    Strike(|it| vec![crash(it, D, 1)]),
    ALL_DECIDE,
];

/// C alone locks in round 0, and D alone another batch in round 1. D has to refuse C's batch in round 2.
const TWO_LOCKS: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[D]),
    Lose(VOTES, 0, &[C], EVERYONE),
    Lose(VOTES, 1, &[D], EVERYONE),
    ALL_DECIDE,
];

/// D alone locks in round 0, and C alone another batch in round 1. In round 2 D has to yield to C's later polka.
const OVERRULED_LOCK: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[C]),
    Lose(VOTES, 0, &[D], EVERYONE),
    Lose(VOTES, 1, &[C], EVERYONE),
    Lose(VOTES, 2, &[A], EVERYONE),
    Await(|it| it.voted_for_batch(C, PRECOMMIT, 1)),
    Demand(LIVENESS, "a lock outlasts a later polka", |it| it.voted_for_batch(D, PREVOTE, 2)),
    ALL_DECIDE,
];

/// A and B learn of the polka only from C's precommit, which is enough to decide in round 0.
const POLKA_IN_PRECOMMIT: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[D]),
    Lose(&[Prevote, Polka], 0, &[C], EVERYONE),
    Await(|it| it.voted_for_batch(C, PRECOMMIT, 0)),
    Demand(LIVENESS, "A does not precommit", |it| it.voted(&[A], PRECOMMIT, 0)),
    Require(PROMPT, "a polka in a precommit does not lock", |it| {
        it.voted_for_batch(A, PRECOMMIT, 0)
    }),
    ALL_DECIDE,
];

/// D sees a polka without its batch, and nobody else can precommit with A and B.
const MISSING_BATCH: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[D]),
    Lose(&[Precommit, Certificate, Decided], 0, &[C], EVERYONE),
    Await(|it| it.voted_for_batch(A, PRECOMMIT, 0)),
    Demand(LIVENESS, "D does not precommit", |it| it.voted(&[D], PRECOMMIT, 0)),
    Require(PROMPT, "the batch of a polka is not fetched", |it| {
        it.voted_for_batch(D, PRECOMMIT, 0)
    }),
    ALL_DECIDE,
];

/// Only D gets precommits. It leaves the height, and the others need its certificate.
const LONE_DECISION: &[StoryStep] = &[
    Aim,
    Lose(&[Precommit, Decided], 0, EVERYONE, &[A, B, C]),
    Await(|it| it.executed(&[D], 0)),
    ALL_DECIDE,
];

/// All lock, and all precommits are lost. No timer runs, so they have to be sent again.
const LOST_PRECOMMITS: &[StoryStep] = &[
    Aim,
    Lose(&[Precommit], 0, EVERYONE, EVERYONE),
    Await(|it| it.voted(EVERYONE, PRECOMMIT, 0)),
    // Clients read meanwhile.
    Strike(|_| vec![ask(4)]),
    Await(|it| it.waiting_ms > RESTS_MS),
    MEND,
    ALL_DECIDE,
];

/// D is down, and C restarts and may no longer prevote. A and B must not wait for a third prevote.
const ABSTAINER: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], &[C, D]),
    Await(|it| it.voted(&[A, B], PREVOTE, 0)),
    Strike(|it| vec![crash(it, D, FOR_GOOD_MS), crash(it, C, 1)]),
    Demand(LIVENESS, "three replicas stall", |it| it.executed(&[A, B, C], 0)),
];

/// All prevote without a record, and lose their power before any has a polka.
const DARK_ROUND: &[StoryStep] = &[
    Aim,
    Lose(&[Prevote], 0, EVERYONE, EVERYONE),
    Await(|it| it.voted(EVERYONE, PREVOTE, 0)),
    Strike(|_| vec![Fault::Blackout { down: 10_000 }, Fault::Mend]),
    ALL_DECIDE,
];

/// D misses the prevotes of a nil round, and follows the precommits without a timeout of its own.
const NIL_LAGGARD: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], EVERYONE),
    Lose(&[Prevote], 0, EVERYONE, &[D]),
    // Nothing leads D out of round 0 early.
    Lose(&[Proposal, Prevote, Precommit], 1, EVERYONE, &[D]),
    Await(|it| it.voted(&[B, C], PRECOMMIT, 0)),
    Demand(LIVENESS, "D does not precommit", |it| it.voted(&[D], PRECOMMIT, 0)),
    Require(PROMPT, "D lags by a timeout", |it| it.course.waited_ms <= REACTS_MS),
    MEND,
    ALL_DECIDE,
];

/// D enters round 1 after its proposal has come, and the polka needs D's prevote.
const LATE_ENTRANT: &[StoryStep] = &[
    Aim,
    Lose(&[Proposal], 0, &[A], EVERYONE),
    Lose(VOTES, 0, EVERYONE, &[D]),
    Lose(VOTES, 1, &[C], EVERYONE),
    Await(|it| it.voted_for_batch(A, PREVOTE, 1)),
    Demand(LIVENESS, "D does not prevote", |it| it.voted(&[D], PREVOTE, 1)),
    Require(PROMPT, "D has dropped the proposal", |it| it.course.waited_ms <= REACTS_MS),
    MEND,
    ALL_DECIDE,
];

/// The first client reaches only C, whose turn is three heights away.
const LONE_REQUEST: &[StoryStep] = &[
    Busy(false),
    Await(|it| it.idle_ms() > RESTS_MS),
    Aim,
    Strike(|it| {
        let cut = |role| Fault::Cut { from: it.nodes.len(), to: it.end(role) };
        vec![cut(A), cut(B), cut(D), ask(1)]
    }),
    Await(|it| !it.is_idle()),
    Demand(LIVENESS, "a request waits at one replica", |it| it.is_idle()),
];

/// C hears no other replica, and forwards requests that they have decided.
const LATE_COPIES: &[StoryStep] = &[
    Busy(false),
    Await(|it| it.idle_ms() > RESTS_MS),
    Aim,
    Strike(|it| {
        let cut = |role| Fault::Cut { from: it.end(role), to: it.end(C) };
        vec![cut(A), cut(B), cut(D), ask(3)]
    }),
    Await(|it| it.executed(&[A], 0)),
    Await(|it| it.waiting_ms > 2 * it.timeout_ms()),
    Require(THRIFTY, "a late copy is ordered again", |it| !it.has_duplicates(A)),
];

/// The cluster is idle, and the replica whose turn it is loses its journal. Only its Rejoin gives the others work.
const IDLE_REJOIN: &[StoryStep] = &[
    Busy(false),
    // By then the block that asks for a checkpoint is decided.
    Await(|it| it.idle_ms() > 1_500),
    Aim,
    Strike(|it| vec![Fault::GarbleJournal { id: it.id(D) }]),
    Demand(LIVENESS, "a Rejoin is not ordered", |it| it.node(A).epoch > it.course.epoch),
];

/// B misses its turn, and comes back to an idle cluster without its journal. Its Rejoin shows that it is there.
const ABSENT_REJOINER: &[StoryStep] = &[
    Aim,
    Strike(|it| vec![crash(it, B, FOR_GOOD_MS)]),
    Await(|it| it.is_skipped(B)),
    Busy(false),
    Strike(|it| vec![Fault::GarbleJournal { id: it.id(B) }]),
    Await(|it| EVERYONE.iter().all(|role| it.node(*role).epoch > it.course.epoch)),
    Require(PROMPT, "a proposer that has rejoined is skipped", |it| !it.is_skipped(B)),
];

/// D's disks are put back to a time before a precommit that the others hold. It has to notice, and rejoin.
const OLD_DISKS: &[StoryStep] = &[
    Aim,
    Lose(VOTES, 0, &[C], EVERYONE),
    Strike(|it| vec![Fault::Copy { id: it.id(D) }]),
    Await(|it| it.executed(EVERYONE, 0) && it.voted_for_batch(D, PRECOMMIT, 0)),
    Strike(|it| vec![Fault::Mend, Fault::Restore { id: it.id(D), both: true }]),
    Demand("recovery", "an old journal goes unnoticed", |it| it.node(A).epoch > it.course.epoch),
];
