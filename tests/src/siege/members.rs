//! Replicas that join, rotate their keys, leave and are replaced, while processes are killed.

use super::{Siege, SiegePlan, SiegeReport};
use crate::cluster::Cluster;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::time::{Duration, Instant};

/// The time between a decision and the kill that follows it, milliseconds. Most changes take effect within it.
const DELAY_MS: std::ops::Range<u64> = 0..300;

/// The most rounds: each takes two of the network's 253 hosts.
const ROUNDS_MAX: u32 = 100;

/// In each round adds a replica, rotates its key, removes the oldest voter and replaces the next one. After each decision a
/// random replica is killed with SIGKILL and started again. After two rounds no replica of the genesis is left.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn members(order: &SiegePlan) -> SiegeReport {
    let mut siege = Siege::begin("members", order, Cluster::start_with(&order.setup(0)));
    let mut random = StdRng::seed_from_u64(order.seed);
    let rounds = siege.disturb(|siege| {
        let (start, mut rounds) = (Instant::now(), 0);
        while rounds == 0 || (start.elapsed() < order.time && rounds < ROUNDS_MAX) {
            round(siege, &mut random);
            rounds += 1;
        }
        rounds
    });
    let voters = format!("{:?}", siege.cluster.voters);
    siege.note(format!(
        "changes       {}, each with a kill; the voters are now {voters}",
        4 * rounds
    ));
    siege.calm_again();
    siege.end()
}

fn round(siege: &mut Siege, random: &mut StdRng) {
    let joiner = siege.cluster.admit(&["--force"]);
    strike(siege, random);
    siege.cluster.wait_changed(&[joiner], &[]);

    siege.cluster.rotate(joiner, &["--force"]);
    strike(siege, random);
    siege.cluster.wait_rotated(joiner);

    let leaver = siege.cluster.voters[0];
    siege.cluster.pass(&["remove-replica", &leaver.to_string(), "--force"]);
    strike(siege, random);
    leave(siege, &[], leaver);

    let leaver = siege.cluster.voters[0];
    let joiner = siege.cluster.admit(&["--replaces", &leaver.to_string(), "--force"]);
    strike(siege, random);
    leave(siege, &[joiner], leaver);
}

/// Kills a random replica a moment later, and starts it again.
fn strike(siege: &mut Siege, random: &mut StdRng) {
    siege.rest(Duration::from_millis(random.random_range(DELAY_MS)));
    let nodes = &mut siege.cluster.nodes;
    let running: Vec<usize> = (0..nodes.len()).filter(|id| nodes[*id].is_running()).collect();
    let victim = &mut nodes[*running.choose(random).expect("replicas run")];
    victim.kill();
    victim.start();
}

/// Waits for a change, and then kills the leaver: if it was down at its removal, nobody tells it.
fn leave(siege: &mut Siege, joined: &[usize], leaver: usize) {
    siege.cluster.wait_changed(joined, &[leaver]);
    siege.cluster.nodes[leaver].kill();
    siege.all_run();
    siege.wait_for_more(super::WRITES_AFTER);
}
