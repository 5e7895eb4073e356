//! The plans in which clients or members are unequal, and nothing else is wrong. Their limits and times are those of real clusters.

use super::options::{Length, Unequal};
use super::{Attackers, Options, Plan, RECONNECT};
use crate::client::{Habit, Load};
use crate::fabric::Conditions;
use crate::fault::Fault;
use crate::random::Random;
use conclave_protocol::membership::Limits;
use conclave_protocol::protocols::EngineKind;

pub(crate) const SECOND: u64 = 1_000_000;

/// The time from any host to any other where clients are unequal, microseconds.
pub(crate) const DELAY: u64 = 25_000;

/// The same where all hosts are far apart.
pub(crate) const FAR_DELAY: u64 = 800_000;

/// Until then execution is too slow for the busy client.
pub(crate) const OVERLOAD_ENDS: u64 = 4 * SECOND;

/// The link of the slow member, and the bytes that a client writes in a second.
pub(crate) const SLOW_BYTES_PER_MS: u64 = 250;
const WRITTEN_BYTES: u64 = 50_000;

/// The large value, and the uplink of each host beside it.
const LARGE_VALUE_BYTES: usize = 500_000;
pub(crate) const UPLINK_BYTES_PER_MS: u64 = 125;

/// When a member leaves, and when it returns.
const LEAVES: u64 = 2 * SECOND;
pub(crate) const RETURNS: u64 = 22 * SECOND;

/// By then a cluster has its first leader.
pub(crate) const SETTLED: u64 = 8 * SECOND;

/// When a former primary nominates a successor.
pub(crate) const NOMINATES_LATE: u64 = SETTLED + 12 * SECOND;

/// The time from a far replica to the others.
pub(crate) const OVERSEAS: u64 = 100_000;

/// The plan of a seed in this situation.
pub(super) fn draw(seed: u64, unequal: Unequal, given: &Options) -> Plan {
    let options = Options {
        attackers: Attackers::None,
        replicas: Some(if given.protocol == EngineKind::Raft { 3 } else { 4 }),
        calm: true,
        length: Length::Short,
        ..given.clone()
    };
    let mut plan = Plan::basic(seed, &options);
    (plan.unequal, plan.limits, plan.tick) = (Some(unequal), Limits::default(), 10_000);
    (plan.conditions, plan.far, plan.rests) = (Conditions::GOOD, Vec::new(), false);
    plan.faults.clear();
    plan.speeds.iter_mut().for_each(|speed| (speed.checkpoint, speed.sync) = (0, (100, 1_000)));
    add_load(&mut plan, unequal, &mut Random::new(seed ^ u64::from_le_bytes(*b"unequal ")));
    plan
}

fn add_load(plan: &mut Plan, unequal: Unequal, random: &mut Random) {
    let absence = (LEAVES, Fault::Stop { id: plan.n - 1, down: RETURNS - LEAVES });
    match unequal {
        Unequal::Clients | Unequal::Calls => {
            plan.conditions.delay = (DELAY, DELAY);
            plan.clients = vec![
                steady(1_200, 4_000, 48, 0),
                steady(30, random.between(200, 260) * 1_000, 1, 0),
            ];
            plan.heal_at = 2 * OVERLOAD_ENDS;
        }
        Unequal::SlowMember | Unequal::FalseAlarm | Unequal::SlowPeer => {
            if unequal == Unequal::SlowPeer {
                // A peer's pace can be measured only if its frames arrive in order, as they do on a real stream.
                plan.conditions.delay = (1_000, 1_000);
            }
            let mut bytes = random.between(20_000, 40_000);
            if unequal == Unequal::FalseAlarm {
                plan.traitors.push((1, vec!["false-alarm"]));
                bytes *= random.between(1, 5);
            }
            let pause = bytes * SECOND / WRITTEN_BYTES;
            let seconds = if unequal == Unequal::SlowPeer { 13 } else { 20 };
            (plan.heal_at, plan.tick) = (RETURNS + seconds * SECOND, 20_000);
            plan.clients = vec![steady(plan.heal_at / pause, pause, 8, bytes as usize)];
            plan.faults.push(absence);
        }
        Unequal::Drip | Unequal::Junk | Unequal::Needed => {
            if unequal == Unequal::Needed {
                plan.traitors.push((1, vec!["checkpoint-withholder"]));
            }
            let seconds = if unequal == Unequal::Needed { 5 } else { 3 };
            (plan.heal_at, plan.tick) = (RETURNS + seconds * SECOND, 20_000);
            plan.clients = vec![steady(14, SECOND / 3, 1, 0)];
            plan.faults.push(absence);
        }
        Unequal::Far | Unequal::OneReplyShort => {
            if unequal == Unequal::Far {
                plan.conditions.delay = (FAR_DELAY, FAR_DELAY);
            } else {
                plan.traitors.push((0, vec!["one-reply-short"]));
            }
            (plan.heal_at, plan.tick) = (15 * SECOND, 20_000);
            plan.clients = vec![steady(20, random.between(400, 600) * 1_000, 8, 0)];
        }
        Unequal::RollingRestart | Unequal::AbruptRestart => restart_in_turn(plan, random),
        Unequal::HastyRestart => restart_in_haste(plan, random),
        Unequal::Transfer => {
            if plan.protocol == EngineKind::Pbft {
                // In some runs its connections have not timed out yet.
                let at = random.between(SECOND, SETTLED - 5 * SECOND / 2);
                plan.faults.push((at, Fault::Crash { id: 1, boundary: None, down: 20 * SECOND }));
            }
            plan.faults.push((SETTLED + SECOND, Fault::Transfer { place: Some(plan.n - 1) }));
            plan.heal_at = SETTLED + 5 * SECOND;
            plan.clients = vec![steady(plan.heal_at / 100_000, 100_000, 4, 0)];
        }
        Unequal::FarLeader | Unequal::NamedLeader | Unequal::FeignedDistance => {
            if unequal == Unequal::NamedLeader {
                plan.faults.push((SETTLED - SECOND, Fault::Transfer { place: Some(2) }));
            }
            if unequal != Unequal::FeignedDistance {
                plan.faults.push((SETTLED, Fault::MoveLeader { by: OVERSEAS }));
            }
            (plan.heal_at, plan.tick) = (SETTLED + 50 * SECOND, 20_000);
            plan.clients = vec![steady(2 * plan.heal_at / SECOND, SECOND / 2, 4, 0)];
        }
        Unequal::LateNomination => {
            plan.faults.push((SETTLED, Fault::Transfer { place: Some(1) }));
            (plan.heal_at, plan.tick) = (NOMINATES_LATE + 3 * SECOND, 20_000);
            plan.clients = vec![steady(2 * plan.heal_at / SECOND, SECOND / 2, 4, 0)];
        }
        Unequal::Replays => {
            plan.traitors.push((3, vec!["request-replayer"]));
            (plan.conditions.delay, plan.limits.batch_requests_max) = ((DELAY, DELAY), 1);
            // Tendermint has only one batch in flight, and needs longer for the first requests.
            let seconds = if plan.protocol.rotates() { 7 } else { 4 };
            (plan.heal_at, plan.tick) = (seconds * SECOND, 20_000);
            // The next process opens its session with the same count as the one that the liar replays.
            plan.faults.push((2 * DELAY, Fault::ClientRestart { client: 0 }));
            plan.clients = vec![steady(2, random.between(1, 100) * 1_000, 1, 0); 9];
            plan.clients[0] = steady(plan.heal_at / (SECOND / 2), SECOND / 2, 1, 0);
        }
        Unequal::LargeValue => {
            if plan.protocol.rotates() {
                plan.traitors.push((random.below(4) as u16, vec!["silent-primary"]));
            }
            // The client sends four copies and a leader three. A timeout that had to double first would take minutes.
            let transfers = 8 * LARGE_VALUE_BYTES as u64 / UPLINK_BYTES_PER_MS * 1_000;
            (plan.heal_at, plan.tick) = (transfers + 4 * SECOND, 20_000);
            let large = steady(1, 1_000, 1, LARGE_VALUE_BYTES);
            plan.clients = vec![large, steady(30, random.between(500, 1_000) * 1_000, 1, 0)];
        }
        Unequal::LongQueue => {
            plan.traitors.push((random.below(4) as u16, vec!["silent-primary"]));
            (plan.heal_at, plan.tick, plan.limits.batch_requests_max) = (SECOND, 50_000, 1);
            plan.clients = vec![steady(40, 1_000, 40, 0); 3];
        }
        Unequal::Trickle => {
            plan.traitors.push((0, vec!["dripper"]));
            (plan.heal_at, plan.tick) = (SETTLED, 20_000);
            plan.clients = vec![steady(8, random.between(400, 600) * 1_000, 1, 0)];
        }
        Unequal::Pauses => {
            let length = random.between(3 * SECOND, 4 * SECOND);
            let pause = |turn| {
                (SECOND + u64::from(turn) * length, Fault::Pause { id: turn % plan.n, length })
            };
            plan.faults = (0..6).map(pause).collect();
            (plan.heal_at, plan.tick) = (7 * length + 15 * SECOND, 20_000);
            plan.clients = vec![steady(12 * length / SECOND, SECOND / 2, 12, 0)];
        }
    }
}

fn restart_in_turn(plan: &mut Plan, random: &mut Random) {
    // Some clusters are idle during most stops.
    let pause = *random.pick(&[20_000, 200_000, 3 * SECOND]);
    for id in 0..plan.n {
        let at = SETTLED + u64::from(id) * 4 * SECOND + random.below(SECOND);
        plan.faults.push((at, Fault::PrepareStop { id }));
        plan.faults.push((at + SECOND / 20, Fault::Stop { id, down: SECOND }));
        // Replicas with a lower id dial it, and some of them are pausing between two attempts.
        for late in (0..id).filter(|_| random.chance(600)) {
            for (from, to) in [(late.into(), id.into()), (id.into(), late.into())] {
                plan.faults.push((at + SECOND / 2, Fault::Cut { from, to }));
            }
        }
        // The links return just before the next attempt to connect.
        plan.faults.push((at + SECOND / 20 + SECOND + random.below(10) * RECONNECT, Fault::Mend));
    }
    plan.heal_at = SETTLED + u64::from(plan.n + 1) * 4 * SECOND;
    plan.clients = vec![steady(plan.heal_at / pause, pause, 4, 0)];
}

fn restart_in_haste(plan: &mut Plan, random: &mut Random) {
    let mut at = SECOND;
    for id in 0..plan.n {
        let down = random.between(SECOND / 20, SECOND / 2);
        plan.faults.push((at, Fault::PrepareStop { id }));
        plan.faults.push((at + SECOND / 20, Fault::Stop { id, down }));
        at += random.below(SECOND / 5);
    }
    plan.heal_at = at + 8 * SECOND;
    let pause = *random.pick(&[100_000, 4 * SECOND]);
    plan.clients = vec![steady(plan.heal_at / pause, pause, 4, 0)];
}

/// A client that writes at a fixed pace.
fn steady(requests: u64, pause: u64, outstanding: usize, value_bytes: usize) -> Habit {
    Habit {
        requests,
        outstanding,
        pause: (pause, pause),
        keys: 1 << 20,
        life: u64::MAX,
        quorum_reads: false,
        stale_reads: false,
        load: Load { value_bytes, ..Load::default() },
    }
}
