//! Slow links and disks. On a link, a copy of a large message delays all that comes after it.

use super::lone::{Lone, appended, heartbeat};
use crate::common::cluster::RaftCluster;
use crate::common::fixture::limits;
use conclave_engines::engine::Engine;
use conclave_protocol::membership::Limits;

/// 10 Mbit/s.
const SLOW: u64 = 1_250;

/// A cluster whose followers get the blocks that they lack, and no state.
fn cluster(seed: u64) -> RaftCluster {
    RaftCluster::with_limits(3, seed, Limits { checkpoint_interval: 128, window: 256, ..limits() })
}

#[test]
fn a_follower_behind_a_slow_link_gets_few_blocks_twice() {
    let mut cluster = cluster(1);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    cluster.ask(leader, 2, 1);
    cluster.run_until("a first block", |cluster| cluster.executed(follower) == 1);
    let ledger = cluster.nodes[&follower].ledger.clone();
    cluster.kill(follower);
    cluster.down.get_mut(&follower).unwrap().ledger = ledger;
    // The leader's log keeps 16 MiB of them.
    for number in 1..=16 {
        cluster.ask_large(leader, 1, number, vec![0; 3 << 19]);
        cluster.run_ms(50);
    }
    for number in 17..=20 {
        cluster.ask_large(leader, 1, number, vec![0; 4_000_000]);
        cluster.run_ms(50);
    }
    let sizes = cluster.history.values().map(|(batch, _)| batch.bytes().len() as u64);
    let needed: u64 = sizes.sum();
    assert!(needed > 40_000_000, "{needed}");
    cluster.slow_down(follower, SLOW);
    cluster.start(follower);
    cluster.run_until("the follower has all blocks", |it| it.executed(follower) == 21);
    let links = cluster.slow.iter().filter(|((_, to), _)| *to == follower);
    let sent: u64 = links.map(|(_, link)| link.bytes).sum();
    assert!(sent < needed * 2, "{sent} bytes for {needed}");
    assert_eq!(cluster.installs, 0);
}

#[test]
fn a_load_over_a_slow_link_is_sent_about_once() {
    for seed in 0..4 {
        let mut cluster = cluster(seed);
        let leader = cluster.await_leader();
        let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.run_ms(200);
        cluster.kill(third);
        cluster.slow_down(follower, SLOW);
        let term = cluster.nodes[&leader].replica.engine().status().view;
        // Half of the clients ask the follower, which forwards their requests.
        for number in 1..=20 {
            cluster.ask_large(leader, 1, number, vec![0; 250_000]);
            cluster.ask_large(follower, 2, number, vec![0; 250_000]);
        }
        cluster.run_until("all is executed", |it| it.executed(follower) == 40);
        let sent = |from, to| cluster.slow[&(from, to)].bytes;
        let (down, up) = (sent(leader, follower), sent(follower, leader));
        assert!(down < 15_000_000, "seed {seed}: {down} bytes for 10 MB of entries");
        assert!(up < 10_000_000, "seed {seed}: {up} bytes for 5 MB of requests");
        assert_eq!(cluster.nodes[&leader].replica.engine().status().view, term);
    }
}

#[test]
fn a_request_is_forwarded_again_after_ever_longer_pauses() {
    let mut lone = Lone::new(3);
    lone.hear(2, heartbeat(1, 0));
    assert_eq!(lone.ask(1, 1), ["-> r2: FORWARD requests=1"]);
    let mut forwarded = 0;
    for _ in 0..1_000 {
        lone.hear(2, heartbeat(1, 0));
        let lines = lone.pass(20);
        forwarded += lines.iter().filter(|line| line.contains("FORWARD")).count();
    }
    assert!((3..=5).contains(&forwarded), "{forwarded} times in twenty seconds");
}

/// The ledger's time stands still if the clock of an earlier leader was ahead. No batch that asks for a checkpoint then
/// leads to one.
#[test]
fn an_idle_leader_without_a_checkpoint_asks_for_one_ever_less_often() {
    let mut lone = Lone::new(3);
    lone.lead();
    lone.ledger.timestamp.0 += 1 << 50;
    lone.ledger.checkpoint_time = lone.ledger.timestamp;
    for _ in 0..3_000 {
        lone.hear(1, appended(1, lone.last()));
        lone.pass(20);
    }
    assert!((5..=8).contains(&lone.last()), "{} blocks in a minute", lone.last());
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
