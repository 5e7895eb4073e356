//! The differences in plans for a protocol whose replicas crash and never lie.

use crate::fault::Fault;
use crate::random::Random;
use crate::story::{OF_RAFT, StoryEntry};
use conclave_protocol::membership::Limits;

/// Time before its stop at which a leader is asked to hand over, microseconds.
const HANDED_OVER: u64 = 30_000;

/// The shortest time after which requests may wait for another leader, milliseconds: an election timeout is half of it,
/// and has to be some ticks long.
const TIMEOUT_MIN_MS: u64 = 200;

/// The number of replicas.
pub(super) fn replicas(seed: u64) -> u16 {
    *generator(seed).pick(&[1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7])
}

fn generator(seed: u64) -> Random {
    Random::new(seed ^ u64::from_le_bytes(*b"crashes."))
}

/// How fast each monotonic clock is, milliseconds in a second: two differ by less than leases allow for.
pub(super) fn paces(seed: u64, n: u16) -> Vec<u64> {
    let mut random = generator(seed).fork();
    let drift = *random.pick(&[0, 5, 45]);
    (0..n).map(|_| random.between(1000 - drift, 1000 + drift)).collect()
}

/// Runs of a thousand whose elections are disturbed.
const ELECTIONS_PERMILLE: u64 = 400;

/// The story of elections, in some runs.
pub(super) fn story(seed: u64) -> Option<(StoryEntry, Random)> {
    let mut random = generator(!seed);
    random.chance(ELECTIONS_PERMILLE).then(|| (OF_RAFT[0], random.fork()))
}

/// Whether this fault makes a disk return other data than were written to it last.
pub(super) fn is_a_lie(fault: &Fault) -> bool {
    matches!(fault, Fault::FlipBit { .. } | Fault::Copy { .. } | Fault::Restore { .. })
}

/// Changes the limits and faults so that a protocol that tolerates no lies has to stand them.
pub(super) fn adapt(
    seed: u64,
    n: u16,
    until: u64,
    limits: &mut Limits,
    faults: &mut Vec<(u64, Fault)>,
) {
    let mut random = generator(seed).fork().fork();
    limits.view_change_timeout_ms = limits.view_change_timeout_ms.max(TIMEOUT_MIN_MS);
    if faults.is_empty() {
        return;
    }
    faults.retain(|(_, fault)| !is_a_lie(fault));
    let stops: Vec<u64> = faults
        .iter()
        .filter(|(_, fault)| matches!(fault, Fault::Stop { .. }))
        .map(|(at, _)| at.saturating_sub(HANDED_OVER))
        .collect();
    faults.extend(stops.into_iter().map(|at| (at, Fault::TransferLeadership)));
    for _ in 0..random.below(4) {
        faults.push((random.below(until), Fault::TransferLeadership));
    }
    // A replica that is cut off from the beginning is sent the state later.
    if random.chance(100) {
        let side = vec![random.below(n.into()) as usize];
        faults.push((0, Fault::Partition { side, one_way: false }));
    }
    faults.sort_by_key(|(at, _)| *at);
}
