//! Processes that are killed, one at a time or all at once, and processes that are paused.

use super::{Siege, SiegePlan, SiegeReport};
use crate::cluster::Cluster;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::time::{Duration, Instant};

/// How long a process is paused: from less than the view-change timeout to longer than a connection survives.
/// Milliseconds.
const PAUSE_MS: std::ops::RangeInclusive<u64> = 200..=7000;

fn begin(name: &'static str, order: &SiegePlan) -> (Siege, StdRng) {
    let siege = Siege::begin(name, order, Cluster::start_with(&order.setup(0)));
    (siege, StdRng::seed_from_u64(order.seed))
}

/// Kills a random replica with SIGKILL once in each `every`, and starts it again at once.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn kill(order: &SiegePlan, every: Duration) -> SiegeReport {
    let (mut siege, mut random) = begin("kill", order);
    let kills = siege.disturb(|siege| {
        let start = Instant::now();
        let mut kills = 0;
        while start.elapsed() < order.time {
            siege.all_run();
            let victim = random.random_range(0..siege.cluster.nodes.len());
            siege.cluster.nodes[victim].kill();
            siege.cluster.nodes[victim].start();
            kills += 1;
            siege.rest(every.saturating_mul(kills).saturating_sub(start.elapsed()));
        }
        kills
    });
    siege.note(format!("kills         {kills}, each of one replica"));
    siege.calm_again();
    siege.end()
}

/// Kills the leader with SIGKILL, `times` times. It starts again once writes go on without it.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn leaders(order: &SiegePlan, times: u32) -> SiegeReport {
    let (mut siege, _) = begin("leaders", order);
    siege.disturb(|siege| {
        for _ in 0..times {
            siege.all_run();
            let leader = siege.cluster.primary();
            siege.cluster.nodes[leader].kill();
            siege.wait_for_more(super::WRITES_AFTER);
            siege.cluster.nodes[leader].start();
            siege.cluster.wait_ready();
        }
    });
    siege.note(format!("kills         {times}, each of the leader"));
    siege.calm_again();
    siege.end()
}

/// Kills all replicas at once with SIGKILL, `times` times. Between two kills at least `every` passes, and writes have
/// to go on again.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn blackouts(order: &SiegePlan, times: u32, every: Duration) -> SiegeReport {
    let (mut siege, _) = begin("blackouts", order);
    let mut dark = Vec::new();
    siege.disturb(|siege| {
        for _ in 0..times {
            siege.all_run();
            let start = Instant::now();
            siege.cluster.nodes.iter_mut().for_each(crate::node::Node::strike);
            siege.cluster.nodes.iter_mut().for_each(crate::node::Node::kill);
            siege.cluster.start_all();
            siege.wait_for_more(1);
            dark.push(start.elapsed());
            siege.wait_for_more(super::WRITES_AFTER);
            siege.rest(every.saturating_sub(start.elapsed()));
        }
    });
    siege.calm_again();
    dark.sort_unstable();
    let second = |at: usize| dark.get(at).map_or(0.0, Duration::as_secs_f64);
    let (median, longest) = (second(dark.len() / 2), second(dark.len().saturating_sub(1)));
    siege.note(format!(
        "kills         {times} of all replicas; writes again after {median:.2} s in the median, {longest:.2} s at most"
    ));
    siege.end()
}

/// Pauses a random replica with SIGSTOP, resumes it with SIGCONT some time later, and waits for `every`, again and
/// again.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn pause(order: &SiegePlan, every: Duration) -> SiegeReport {
    let (mut siege, mut random) = begin("pause", order);
    let pauses = siege.disturb(|siege| {
        let start = Instant::now();
        let mut pauses = 0;
        while start.elapsed() < order.time {
            siege.all_run();
            let victim = random.random_range(0..siege.cluster.nodes.len());
            let length = Duration::from_millis(random.random_range(PAUSE_MS));
            siege.cluster.nodes[victim].pause();
            siege.rest(length);
            siege.cluster.nodes[victim].resume();
            pauses += 1;
            siege.rest(every);
        }
        pauses
    });
    siege.note(format!("pauses        {pauses}, each of one replica"));
    siege.calm_again();
    siege.end()
}
