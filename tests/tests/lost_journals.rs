//! The same ledger continues after more journals were lost than replicas may fail.

use crate::sealed::sh;
use conclave_tests::browser::Browser;
use conclave_tests::{Cluster, Setup, Workload, audit, wait};
use std::io::{self, Write as _};
use std::net::{Shutdown, TcpListener};

fn lose_two_disks(cluster: &mut Cluster) {
    cluster.nodes[2..].iter_mut().for_each(|node| node.kill());
    for node in &mut cluster.nodes[2..] {
        node.wipe();
        node.start();
    }
}

/// Replicas 2 and 3 lose their disks under load. The clients keep running.
fn rejoins(setup: &Setup) {
    let mut cluster = Cluster::start_with(setup);
    sh(&cluster, "client 0 put ship 'at sea' --receipt old.json").succeeds();
    let load = Workload::start(cluster.client_home(1), "load", 4);
    load.wait_for_more(200);
    lose_two_disks(&mut cluster);
    let command = "conclave-node rejoin --lost 2,3";
    wait::until("doctor to print the command", || {
        let said = cluster.conclave(0, &["doctor"]).stdout;
        if said.contains("waiting does not help") && said.contains(command) {
            Ok(())
        } else {
            Err(said)
        }
    });
    sh(&cluster, &format!("echo | {command} --home net/node2"))
        .exits(4)
        .says(&["nothing was done"]);
    let rejoined = sh(&cluster, &format!("echo y | {command} --home net/node2"))
        .succeeds()
        .says(&["acme (0), globex (1)"]);
    assert!(rejoined.stdout.starts_with("Rejoined at block "), "{}", rejoined.stdout);
    cluster.wait_ready();
    load.wait_for_more(100);
    let acknowledged = load.finish();
    sh(&cluster, "conclave receipt check old.json --home net/node0").succeeds();
    assert!(cluster.nodes.iter().all(|node| node.status_number("evidence") == Ok(0)));
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn two_pbft_replicas_rejoin_on_one_command() {
    rejoins(&Setup::default());
}

#[test]
fn two_tendermint_replicas_rejoin_on_one_command() {
    rejoins(&Setup::tendermint());
}

/// A replica may hear another lost one between the dry run and the order, and only later hear it ask to rejoin.
#[test]
fn a_passing_refusal_of_the_order_does_not_end_the_command() {
    let cluster = Cluster::generate(&Setup::default());
    let replica = TcpListener::bind(cluster.nodes[2].http).expect("the replica's port");
    let responses = [
        ("200 OK", r#"{"survivors":["acme (0)","globex (1)"]}"#),
        ("409 Conflict", "replica 3 is connected and does not ask to rejoin"),
        ("200 OK", r#"{"awaits":"the survivors"}"#),
        ("409 Conflict", "the lost replicas are no longer those of the earlier order"),
    ];
    std::thread::spawn(move || {
        for (status, body) in responses {
            let (mut stream, _) = replica.accept().expect("a connection");
            write!(stream, "HTTP/1.0 {status}\r\n\r\n{body}").expect("the command reads");
            stream.shutdown(Shutdown::Write).expect("an open connection");
            io::copy(&mut stream, &mut io::sink()).expect("the request");
        }
    });
    // An order that is in force is not given again after a refusal.
    cluster
        .operator(2, &["rejoin", "--lost", "2,3", "--yes"])
        .exits(4)
        .says(&["Waiting for the survivors", "no longer those of the earlier order"]);
}

#[test]
fn lost_disks_that_return_after_a_rotation_are_set_aside() {
    let mut cluster = Cluster::start();
    cluster.wait_owned();
    cluster.nodes[3].stop();
    sh(&cluster, "mv net/node3/data old").succeeds();
    cluster.nodes[3].start();
    cluster.wait_ready();
    cluster.rotate(3, &[]);
    cluster.wait_rotated(3);
    cluster.stop_all();
    sh(&cluster, "rm -r net/node3/data; mv old net/node3/data").succeeds();
    cluster.start_all();
    wait::until("the journal to be given up", || {
        let log = cluster.nodes[3].log_text();
        if log.contains("another journal of this replica rejoined") { Ok(()) } else { Err(log) }
    });
}

#[test]
fn the_console_says_that_an_operator_has_to_act() {
    let Some(browser) = Browser::start(1280, 720) else { return };
    let mut cluster = Cluster::start();
    cluster.conclave(0, &["put", "ship", "at sea"]).succeeds();
    let page = crate::view::open(&cluster);
    lose_two_disks(&mut cluster);
    browser.open(&page.url());
    browser.until_text(".verdict p", "Writes resume only when an operator acts.");
    browser.inspect("cluster-lost-journals");
}

#[test]
fn two_raft_replicas_adopt_the_log_of_the_third() {
    let mut cluster = Cluster::start_with(&Setup::raft());
    let load = Workload::start(cluster.client_home(0), "load", 4);
    load.wait_for_more(200);
    let acknowledged = load.finish();
    cluster.wait_settled(acknowledged.height());
    cluster.stop_all();
    cluster.nodes[1..].iter().for_each(|node| node.wipe());
    sh(&cluster, "mv net/node2 lost; mkdir net/node2; cp -p lost/key net/genesis.toml net/node2")
        .succeeds();
    let restore = "conclave-node init --restore --cluster-version 5 --key net/node2/key --genesis net/node2/genesis.toml --home net/node2";
    sh(&cluster, restore).exits(3).says(&["--for-adoption"]);
    sh(&cluster, &format!("{restore} --for-adoption; cp lost/node.toml net/node2")).succeeds();
    for command in ["start", "rejoin --lost 1,2"] {
        sh(&cluster, &format!("conclave-node {command} --home net/node2"))
            .exits(3)
            .says(&["repair adopt"]);
    }
    sh(&cluster, "conclave-node repair pack --home net/node0 >pack; head -c 10240 pack >cut")
        .succeeds();
    let adopt = |id: usize, words: &str| {
        sh(&cluster, &format!("conclave-node repair adopt {words} --home net/node{id}"))
    };
    adopt(0, "pack --accept-loss").exits(3).says(&["has a journal"]);
    adopt(1, "pack").exits(3).says(&["--accept-loss"]);
    adopt(1, "cut --accept-loss").exits(3).says(&["cut has no intact journal"]);
    (1..3).for_each(|id| drop(adopt(id, "pack --accept-loss").succeeds()));
    let report =
        sh(&cluster, "conclave-node recover net/node? --out state.jsonl --accept-loss -w json")
            .succeeds();
    assert_eq!(report.json()["complete"], false, "a copy of a journal is no second witness");

    cluster.start_all();
    cluster.wait_ready();
    sh(&cluster, "client 0 put after 1").succeeds();
    assert!(cluster.nodes[0].status_number("view").expect("it runs") > 1 << 32);
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn neither_adoption_nor_deletion_drops_the_blocks_of_a_surviving_disk() {
    let mut cluster = Cluster::start_with(&Setup::raft());
    cluster.wait_owned();
    let observer = cluster.admit(&["--observer"]);
    wait::until("the observer to follow", || cluster.nodes[observer].ready());
    cluster.wait_settled(cluster.height());
    cluster.nodes[0].stop();
    sh(&cluster, "client 0 put title new --timeout 60s").succeeds();
    cluster.wait_settled(cluster.height());
    cluster.stop_all();
    sh(&cluster, "rm -r net/node1/data/journal net/node2/data; conclave-node repair pack --home net/node0 >pack").succeeds();
    let repair = |cluster: &Cluster, id: usize, words: &str| {
        sh(cluster, &format!("conclave-node repair {words} --home net/node{id}"))
    };
    repair(&cluster, 1, "adopt pack --accept-loss")
        .exits(3)
        .says(&["net/node1/data/ledger has block"]);
    repair(&cluster, 2, "adopt pack --accept-loss").exits(3).says(&["replica 3 may have"]);
    sh(
        &cluster,
        "rm -r net/node3/data/journal; conclave-node repair pack --home net/node3 >ledger",
    )
    .succeeds();
    repair(&cluster, 2, "adopt pack ledger --accept-loss").exits(3).says(&["ledger has block"]);
    repair(&cluster, 2, "adopt ledger --accept-loss").exits(3).says(&["no pack has a journal"]);

    // The operators give the write up.
    repair(&cluster, 1, "set-ledger-aside").succeeds();
    (1..3).for_each(|id| {
        drop(repair(&cluster, id, "adopt pack --accept-loss --without 3").succeeds())
    });
    cluster.nodes[..3].iter_mut().for_each(|node| node.start());
    sh(&cluster, "for n in 1 2 3 4 5 6 7 8; do client 1 put other $n --timeout 60s; done")
        .succeeds();
    cluster.wait_settled(cluster.height());
    repair(&cluster, 1, "delete-old-ledgers").exits(3).says(&["set-aside-1 has block"]);
    repair(&cluster, 1, "delete-old-ledgers --force").succeeds();
}

#[test]
fn an_adoption_among_five_asks_for_the_voters_that_may_have_survived() {
    let mut cluster = Cluster::start_with(&Setup { replicas: 5, ..Setup::raft() });
    cluster.wait_settled(cluster.height());
    cluster.stop_all();
    cluster.nodes[2..].iter().for_each(|node| node.wipe());
    sh(&cluster, "for n in 0 1; do conclave-node repair pack --home net/node$n >$n; done")
        .succeeds();
    let adopt = |words: &str| {
        sh(&cluster, &format!("conclave-node repair adopt {words} --accept-loss --home net/node2"))
    };
    adopt("0").exits(3).says(&["replicas 1,3,4 may have later writes"]);
    adopt("0 1").succeeds();
}

#[test]
fn a_replica_whose_votes_are_signed_adopts_no_journal() {
    let cluster = Cluster::generate(&Setup::default());
    cluster
        .operator(1, &["repair", "adopt", "pack", "--accept-loss"])
        .exits(3)
        .says(&["conclave-node rejoin"]);
}
