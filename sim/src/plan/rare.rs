//! Faults that have an effect only if they come together: a few in a hundred seeds have such a combination beside the
//! rest.

use super::Plan;
use crate::client::Habit;
use crate::fabric::Votes;
use crate::fault::Fault;
use crate::random::Random;

/// Runs of a thousand that have such a combination.
const PERMILLE: u64 = 80;

/// Adds the combination of this seed, if it has one, and lets it end before everything heals. Times in microseconds.
pub(super) fn faults(
    seed: u64,
    n: u16,
    timeout: u64,
    always: bool,
    heal_at: &mut u64,
    faults: &mut Vec<(u64, Fault)>,
) {
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"together"));
    if !random.chance(PERMILLE) && !always {
        return;
    }
    match random.below(3) {
        0 => tear(&mut random, n, *heal_at, faults),
        // `favour` needs four replicas.
        1 if n < 4 => {}
        1 => favour(&mut random, n, timeout, heal_at, faults),
        _ => lose(&mut random, n, *heal_at, faults),
    }
    faults.sort_by_key(|(at, _)| *at);
}

/// Lets the power fail during syncs of the journal, either early, when replicas cast their first votes, or at any time.
fn tear(random: &mut Random, n: u16, until: u64, faults: &mut Vec<(u64, Fault)>) {
    let early = random.chance(500);
    for _ in 0..random.between(1, 4) {
        let at = if early { random.below(20_000) } else { random.below(until) };
        let id = random.chance(700).then(|| random.below(n.into()) as u16);
        faults.push((at, Fault::Tear { id, syncs: random.below(4) }));
    }
}

/// Lets a replica lose its ledger or both disks when these hold something, and early enough that liars can lie to it.
fn lose(random: &mut Random, n: u16, until: u64, faults: &mut Vec<(u64, Fault)>) {
    for _ in 0..random.between(1, 2) {
        let id = random.below(n.into()) as u16;
        let fault = match random.below(3) {
            0 => Fault::LoseLedger { id },
            _ => Fault::LoseBoth { id },
        };
        faults.push((random.between(until / 8, until / 2), fault));
    }
}

/// One replica prepares a batch alone and is cut off. The others go on in the next view, until its primary is cut off
/// too. Then the first replica comes back, and is needed for a quorum before it has caught up: certificates of two
/// views for one slot meet (OSDI'99 §4.4: the one of the higher view counts).
fn favour(
    random: &mut Random,
    n: u16,
    timeout: u64,
    heal_at: &mut u64,
    faults: &mut Vec<(u64, Fault)>,
) {
    // The first view after this one is replica 1's to lead, as long as no epoch ended.
    let (alone, next) = if random.chance(500) {
        (random.below(n.into()) as u16, random.below(n.into()) as u16)
    } else {
        (*random.pick(&[0, 2, 3]), 1)
    };
    let cut = |id: u16| Fault::Partition { side: vec![id.into()], one_way: false };
    let mut at = random.below(timeout);
    faults.push((at, Fault::VotesOnlyTo { id: alone, votes: Votes::Prepare }));
    at += timeout * random.between(1, 6) / 8;
    faults.push((at, Fault::Mend));
    faults.push((at, cut(alone)));
    at += timeout * random.between(8, 40) / 8;
    faults.push((at, cut(next)));
    at += timeout * random.between(8, 24) / 8;
    faults.push((at, Fault::Mend));
    faults.push((at, cut(next)));
    at += timeout * random.between(8, 40) / 8;
    faults.push((at, Fault::Mend));
    *heal_at = (*heal_at).max(at + 1);
}

/// Lets faults follow starts, and makes sure that some replica has to start again.
pub(super) fn bursts(plan: &mut Plan) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"bursts.."));
    for _ in 0..random.between(1, 3) {
        let id = random.below(plan.n.into()) as u16;
        plan.faults.push((random.below(plan.heal_at), interruption(id, &mut random)));
    }
    plan.faults.sort_by_key(|(at, _)| *at);
    plan.bursts = Some(random);
}

/// A brief crash or stop of this replica.
pub(crate) fn interruption(id: u16, random: &mut Random) -> Fault {
    let down = *random.pick(&[1_000, 1_000, 20_000]);
    match random.below(5) {
        0 | 1 => Fault::Stop { id, down },
        2 | 3 => Fault::Crash { id, boundary: None, down },
        _ => Fault::Crash { id, boundary: Some(random.below(12)), down },
    }
}

/// Makes disks take longer than the timeouts, to the end of the run. Returns the timeout, milliseconds.
pub(super) fn haste(seed: u64, clients: &mut [Habit], faults: &mut Vec<(u64, Fault)>) -> u64 {
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"hastily!"));
    // At one tick a process counts at most a quarter of the timeout as passed.
    let timeout = random.between(80, 100);
    let least = timeout * 1000;
    faults.insert(0, (0, Fault::SlowForGood { sync: (least, least * 6 / 5) }));
    // If a client had several requests without an answer, its next one would count only from the answer to the one
    // before, and so as a fast one.
    for habit in clients {
        habit.outstanding = 1;
    }
    timeout
}
