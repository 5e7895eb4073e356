//! Random runs: loss, repetition, reordering, partitions in one direction or both, power failures and hung
//! disks; then everything heals, and every request must be executed everywhere, in one order.

use crate::common::cluster::RaftCluster;
use rand::RngExt;

fn trouble(cluster: &mut RaftCluster) {
    let n = cluster.size();
    let (one, other) = (cluster.rng.random_range(0..n), cluster.rng.random_range(0..n));
    match cluster.rng.random_range(0..10) {
        0 | 1 => {
            if cluster.nodes.contains_key(&one) {
                cluster.kill(one);
            }
        }
        2..=4 => cluster.start_all(),
        5 => {
            cluster.wires.cut.insert((one, other));
        }
        6 => cluster.wires.cut.extend((0..n).flat_map(|id| [(one, id), (id, one)])),
        7 | 8 => cluster.wires.cut.clear(),
        _ => {
            if let Some(node) = cluster.nodes.get_mut(&one) {
                node.disk_hangs = !node.disk_hangs;
            }
        }
    }
}

fn run(seed: u64, n: u16) {
    let mut cluster = RaftCluster::new(n, seed);
    cluster.wires.loss = cluster.rng.random_range(0..80);
    cluster.wires.duplicate = cluster.rng.random_range(0..40);
    cluster.wires.delay_ms = (1, cluster.rng.random_range(2..40));
    cluster.wires.sync_ms = (1, cluster.rng.random_range(1..20));
    let mut number = 0;
    for _ in 0..cluster.rng.random_range(10..40) {
        for _ in 0..cluster.rng.random_range(0..4) {
            number += 1;
            let (id, client) = (cluster.rng.random_range(0..n), cluster.rng.random_range(0..4));
            cluster.ask(id, client, number);
            cluster.read(id);
        }
        trouble(&mut cluster);
        let time = cluster.rng.random_range(5..400);
        cluster.run_ms(time);
    }
    for node in cluster.nodes.values_mut() {
        node.disk_hangs = false;
    }
    cluster.settle();
    // Clients ask again until they are answered.
    for number in 1..=number {
        for client in 0..4 {
            cluster.ask_all(client, number);
        }
    }
    let all = usize::try_from(number * 4).unwrap();
    cluster.run_until(&format!("seed {seed}: every request is executed everywhere"), |cluster| {
        (0..n).all(|id| cluster.executed(id) == all)
    });
    let leader = cluster.leader().unwrap();
    let (served, held) = (cluster.reads_served, cluster.leases_held);
    cluster.read(leader);
    cluster.run_until("a read is served", |cluster| cluster.reads_served > served);
    cluster.run_until("its leader has a lease", |cluster| cluster.leases_held > held);
}

#[test]
fn clusters_of_any_size_lose_nothing_and_recover() {
    for seed in 0..60 {
        run(seed, 1 + (seed % 9) as u16);
    }
}

#[test]
fn three_replicas_lose_nothing_and_recover() {
    for seed in 100..160 {
        run(seed, 3);
    }
}

#[test]
fn where_votes_take_longer_than_an_election_timeout_a_leader_is_found_all_the_same() {
    for seed in 0..8 {
        let mut cluster = RaftCluster::new(3, seed);
        // An election timeout is half a second.
        cluster.wires.sync_ms = (700, 1_200);
        cluster.wires.delay_ms = (1, 100);
        cluster.run_ms(60_000);
        let before = cluster.history.len();
        for number in 1..=20 {
            cluster.ask_all(1, number);
            cluster.run_ms(5_000);
        }
        let decided = cluster.history.len() - before;
        assert!(decided >= 15, "seed {seed}: {decided} blocks in 100 s");
    }
}
