//! Conditions of networks and clients that occur even where nothing is wrong.

use super::{Attackers, Options, StoryChoice};
use crate::client::Habit;
use crate::node::Speed;
use crate::random::Random;

/// Seeds of a thousand without faults and attackers, since some properties are about a healthy cluster.
const HEALTHY_PERMILLE: u64 = 80;

/// Healthy seeds of a thousand whose ledgers are large.
const GROWN_PERMILLE: u64 = 500;

/// Other seeds of a thousand that go on for a while after the cluster has recovered.
const RESTS_PERMILLE: u64 = 250;

/// The everyday conditions of a seed.
pub(super) struct Everyday {
    /// Whether there are no faults and no attackers.
    pub healthy: bool,
    /// Whether the run goes on for a while after the cluster has recovered.
    pub rests: bool,
    /// Clients and replicas that are further from each other than others, and by how many microseconds.
    pub far: Vec<(u16, u16, u64)>,
}

/// Draws the conditions of a seed. Some clients become series of processes with few requests each, and others make more
/// requests.
pub(super) fn draw(seed: u64, n: u16, clients: &mut [Habit], options: &Options) -> Everyday {
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"everyday"));
    // A run that was asked for with certain attackers or a story has to have them.
    let asked = options.attackers != Attackers::Random || options.story != StoryChoice::Nothing;
    let healthy = random.chance(HEALTHY_PERMILLE) && !asked;
    let rests = random.chance(RESTS_PERMILLE);
    let mut far = Vec::new();
    for (client, habit) in (0..).zip(clients) {
        match random.below(6) {
            // Each process makes one request.
            0 => habit.life = 1,
            1 => habit.life = random.between(2, 6),
            // Every sixteenth request goes to all replicas, so this client makes enough for that.
            2 => habit.requests += 16,
            _ => {}
        }
        if random.chance(400) {
            let by = *random.pick(&[2_000, 10_000, 30_000]);
            far.push((client, random.below(n.into()) as u16, by));
        }
    }
    Everyday { healthy, rests, far }
}

/// Gives some seeds the checkpoint jobs of a large ledger, which take longer than the timeout. Microseconds.
pub(super) fn grow(seed: u64, timeout: u64, speeds: &mut [Speed]) {
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"grown up"));
    if random.chance(GROWN_PERMILLE) {
        for speed in speeds {
            speed.checkpoint = random.between(timeout * 3 / 2, timeout * 5 / 2);
        }
    }
}
