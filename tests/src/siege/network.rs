//! Bad networks: links that delay, lose, repeat and reorder packets, and links that are cut.

use super::{Siege, SiegePlan, SiegeReport};
use crate::cluster::Cluster;
use crate::proxy::{self, Link, Proxies};
use std::time::{Duration, Instant};

/// Time after a cut in which packets that were in flight before may still take effect.
const SETTLED: Duration = Duration::from_secs(1);

/// Whether writes go on during a phase.
#[derive(Clone, Copy, PartialEq)]
enum ExpectedWrites {
    /// A quorum is connected, so writes go on.
    GoOn,
    /// No quorum is connected, so no write is acknowledged.
    Stop,
}

/// One state of the network.
struct NetworkPhase {
    name: &'static str,
    expected: ExpectedWrites,
    set: fn(&Proxies, usize),
}

/// All phases, in their order. `set` is given the id of the primary or leader.
const PHASES: [NetworkPhase; 8] = [
    NetworkPhase {
        name: "delay of 10 to 30 ms",
        expected: ExpectedWrites::GoOn,
        set: |proxies, _| {
            let (delay, jitter) = (Duration::from_millis(10), Duration::from_millis(20));
            proxies.set_all(Link { delay, jitter, ..Link::GOOD });
        },
    },
    NetworkPhase {
        name: "loss of 2 %",
        expected: ExpectedWrites::GoOn,
        set: |proxies, _| proxies.set_all(Link { lost: 0.02, ..Link::GOOD }),
    },
    NetworkPhase {
        name: "20 % reordered, 5 % twice",
        expected: ExpectedWrites::GoOn,
        set: |proxies, _| {
            proxies.set_all(Link { reordered: 0.2, repeated: 0.05, ..Link::GOOD });
        },
    },
    NetworkPhase {
        name: "a partition without a majority",
        expected: ExpectedWrites::Stop,
        set: |proxies, _| {
            let replicas: Vec<_> = (0..proxies.replicas()).collect();
            replicas.chunks(replicas.len() / 2).for_each(|part| proxies.split(part));
        },
    },
    NetworkPhase {
        name: "the primary alone",
        expected: ExpectedWrites::GoOn,
        set: |proxies, primary| proxies.split(&[primary]),
    },
    NetworkPhase {
        name: "the primary speaks and does not hear",
        expected: ExpectedWrites::GoOn,
        set: |proxies, primary| {
            for other in (0..proxies.replicas()).filter(|other| *other != primary) {
                proxies.set(other, primary, Link::CUT);
            }
        },
    },
    NetworkPhase {
        name: "the primary hears and does not speak",
        expected: ExpectedWrites::GoOn,
        set: |proxies, primary| {
            for other in (0..proxies.replicas()).filter(|other| *other != primary) {
                proxies.set(primary, other, Link::CUT);
            }
        },
    },
    NetworkPhase {
        name: "the primary and one backup do not hear each other",
        expected: ExpectedWrites::GoOn,
        set: |proxies, primary| {
            let other = (primary + 2) % proxies.replicas();
            proxies.set(primary, other, Link::CUT);
            proxies.set(other, primary, Link::CUT);
        },
    },
];

/// Puts proxies between the replicas and goes through the phases, each of which lasts `phase_time` and ends with a good
/// network; again and again until the siege's time is over.
///
/// # Panics
/// If a check of the siege fails.
#[must_use]
pub fn network(order: &SiegePlan, phase_time: Duration) -> SiegeReport {
    let mut cluster = Cluster::generate(&order.setup(0));
    let proxies = proxy::before(&cluster);
    cluster.start_all();
    cluster.wait_ready();
    let mut siege = Siege::begin("network", order, cluster);
    let start = Instant::now();
    while start.elapsed() < order.time {
        for phase in &PHASES {
            run(&mut siege, &proxies, phase, phase_time);
        }
    }
    let passed = proxies.passed();
    siege.note(format!(
        "packets       {} sent, {} lost, {} late or twice, {} refused",
        passed.sent, passed.lost, passed.disturbed, passed.refused
    ));
    siege.end()
}

fn run(siege: &mut Siege, proxies: &Proxies, phase: &NetworkPhase, time: Duration) {
    siege.all_run();
    let primary = siege.cluster.primary();
    (phase.set)(proxies, primary);
    let began = Instant::now();
    match phase.expected {
        ExpectedWrites::GoOn => {
            let before = siege.acknowledged();
            siege.disturb(|siege| {
                siege.wait_for_more(super::WRITES_AFTER);
                siege.rest(time.saturating_sub(began.elapsed()));
            });
            let rate = (siege.acknowledged() - before) as f64 / began.elapsed().as_secs_f64();
            siege.note(format!("{rate:5.0} writes/s with {}", phase.name));
        }
        ExpectedWrites::Stop => {
            siege.rest(SETTLED);
            let before = siege.acknowledged();
            siege.rest(time.saturating_sub(began.elapsed()).max(SETTLED));
            let after = siege.acknowledged();
            assert_eq!(after, before, "acknowledged without a quorum: {}", phase.name);
            siege.note(format!("no write acknowledged with {}", phase.name));
        }
    }
    proxies.set_all(Link::GOOD);
    let healed = Instant::now();
    siege.wait_for_more(super::WRITES_AFTER);
    let writes = healed.elapsed().as_secs_f64();
    siege.wait_ready();
    let ready = healed.elapsed().as_secs_f64();
    siege.note(format!(
        "      writes went on {writes:.1} s after that, all were ready after {ready:.1} s"
    ));
}
