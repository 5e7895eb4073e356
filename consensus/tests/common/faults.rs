//! Faults that every Byzantine engine must survive: a power loss at each boundary between effects, and random runs.

#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

use super::cluster::{Byzantine, Cluster};
use super::fixture::limits;
use conclave_consensus::common::membership::Limits;
use rand::RngExt;

/// Runs a scenario once for each boundary, `stride` apart, until it ends before the boundary is reached.
pub fn at_every_boundary<E: Byzantine>(stride: u64, all: bool, scenario: impl Fn(&mut Cluster<E>)) {
    let mut point = 1;
    loop {
        let mut network = Cluster::<E>::new(4, point);
        network.all_lose_power = all;
        network.wires.sync_ms = (2, 5);
        network.run_ms(300);
        network.boundaries = 0;
        network.power_goes_at = Some(point);
        scenario(&mut network);
        let reached = network.boundaries >= point;
        network.power_goes_at = None;
        settle(&mut network, point);
        if !reached {
            break;
        }
        point += stride;
    }
    assert!(point > 30, "only {point} boundaries: the scenario did not run");
}

/// Everything runs again; every request is executed everywhere.
fn settle<E: Byzantine>(network: &mut Cluster<E>, point: u64) {
    network.run_ms(2);
    for id in network.down.keys().copied().collect::<Vec<_>>() {
        network.start(id);
    }
    network.run_ms(300);
    for number in 1..=6 {
        network.ask_all(1, number);
    }
    network.run_until(&format!("all is executed after boundary {point}"), |network| {
        (0..4).all(|id| network.node(id).requests_executed() == 6)
    });
    network.run_until("all blocks are executed everywhere", |network| {
        let last = *network.history.keys().next_back().unwrap();
        (0..4).all(|id| network.node(id).ledger.height >= last)
    });
    network.check_nothing_is_lost();
    for id in 0..4 {
        let node = network.node(id);
        assert_eq!(node.rolled_back, None, "boundary {point}");
        assert_eq!(node.halted, None, "boundary {point}");
        assert!(node.evidence.is_empty(), "boundary {point}");
    }
}

/// Random runs of so many seeds, or of those that `SEED` and `SEEDS` name.
pub fn random_runs<E: Byzantine>(seeds: u64) {
    let seeds = std::env::var("SEEDS").ok().and_then(|it| it.parse().ok()).unwrap_or(seeds);
    let first = std::env::var("SEED").ok().and_then(|it| it.parse().ok()).unwrap_or(0);
    for seed in first..first + seeds {
        if std::env::var("SEED").is_ok() {
            eprintln!("seed {seed}");
        }
        run::<E>(seed, if seed % 5 == 4 { 7 } else { 4 });
    }
}

/// One run. The seed decides what happens in it.
fn run<E: Byzantine>(seed: u64, n: u16) {
    let limits = Limits { rejoin_interval_ms: 500, ..limits() };
    let mut network = Cluster::<E>::with_limits(n, seed, limits);
    for id in 0..n {
        let skew = network.rng.random_range(-300..300);
        network.skew_ms.insert(id, skew);
    }
    let mut lost = None;
    network.wires.loss = network.rng.random_range(0..60);
    network.wires.duplicate = network.rng.random_range(0..30);
    network.wires.delay_ms = (1, network.rng.random_range(2..40));
    network.wires.sync_ms = (1, network.rng.random_range(1..15));
    let mut number = 0;
    let mut asked = 0;
    for _ in 0..network.rng.random_range(10..40) {
        let time = network.rng.random_range(5..250);
        for _ in 0..network.rng.random_range(0..4) {
            number += 1;
            let client = network.rng.random_range(0..4);
            let up = network.up();
            if up.is_empty() {
                break;
            }
            asked += 1;
            if network.rng.random_bool(0.3) {
                network.ask_all(client, number);
            } else {
                let id = up[network.rng.random_range(0..up.len())];
                network.ask(id, client, number);
            }
        }
        trouble(&mut network, n, &mut lost);
        network.run_ms(time);
    }
    network.wires.cut.clear();
    network.wires.loss = 0;
    for id in network.down.keys().copied().collect::<Vec<_>>() {
        network.start(id);
    }
    network.run_ms(3_000);
    // Clients ask again until they are answered.
    for repeat in 1..=number {
        for client in 0..4 {
            network.ask_all(client, repeat);
        }
    }
    assert!(asked <= number);
    let all = usize::try_from(number * 4).unwrap();
    network.run_until("every request is executed everywhere", |network| {
        (0..n).all(|id| network.node(id).requests_executed() == all)
    });
    network.run_until("every replica votes", |network| {
        (0..n).all(|id| network.engine(id).status().normal)
    });
    network.check_agreement();
    for id in 0..n {
        let node = network.node(id);
        assert_eq!(node.evidence, [], "seed {seed}: a correct replica is accused by r{id}");
        assert_eq!(node.halted, None, "seed {seed}: r{id} halted");
        assert_eq!(node.rolled_back, None, "seed {seed}: r{id} takes its journal for an old one");
        assert!(!node.diverged, "seed {seed}: r{id} diverged");
    }
}

/// One step of trouble. `lost` is the replica whose disk was lost and that has not rejoined: more
/// than f of them need the operators, so there is one at a time.
fn trouble<E: Byzantine>(network: &mut Cluster<E>, n: u16, lost: &mut Option<u16>) {
    if let Some(id) = *lost
        && network.up().contains(&id)
        && network.engine(id).status().role != "rejoining"
    {
        *lost = None;
    }
    let id = network.rng.random_range(0..n);
    let up = network.up().contains(&id);
    match network.rng.random_range(0..12) {
        0 | 1 if up => network.kill(id),
        2 if up => network.stop(id),
        3..=5 if !up => network.start(id),
        6 => {
            for peer in 0..n {
                network.wires.cut.insert((id, peer));
                if network.rng.random_bool(0.7) {
                    network.wires.cut.insert((peer, id));
                }
            }
        }
        7 => {
            let peer = network.rng.random_range(0..n);
            network.wires.cut.insert((id, peer));
        }
        8 | 9 => network.wires.cut.clear(),
        10 if lost.is_none() => {
            if up {
                network.kill(id);
            }
            let nonce = network.rng.random_range(0..u64::MAX);
            network.wipe(id, nonce);
            *lost = Some(id);
        }
        _ => {}
    }
}
