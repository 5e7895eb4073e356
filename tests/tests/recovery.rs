//! The way from a cluster that lost its disks in a crash to a new one.

use conclave_tests::cluster::Setup;
use conclave_tests::{Cluster, binaries, command};

/// Kills all replicas right after some writes, keeps the disks of two, and finds the writes in a new cluster.
fn no_acknowledged_write_is_lost(setup: &Setup) {
    let mut old = Cluster::start_with(setup);
    let keys = ["k1", "k2", "k3", "k4", "k5"];
    for key in keys {
        old.conclave(0, &["put", key, "written"]).succeeds();
    }
    old.nodes.iter_mut().for_each(|node| node.kill());
    old.nodes[2..].iter().for_each(|node| node.wipe());
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("state").to_string_lossy().into_owned();
    let homes = old.nodes.iter().map(|node| node.home.to_string_lossy().into_owned());
    let words = ["recover", "--out", &file].map(str::to_owned).into_iter().chain(homes);
    let report = command::run(&binaries::conclave_node(), words).succeeds().stdout;
    assert!(report.contains("Certain: the result has every write"), "{report}");
    assert!(report.contains("conclave import --prefix '' --layout jsonl"), "{report}");
    drop(old);

    let new = Cluster::start_with(setup);
    new.conclave(0, &["import", "--prefix", "", "--layout", "jsonl", &file]).succeeds();
    let found = new.conclave(0, &["get", "k", "--prefix"]).succeeds().stdout;
    assert_eq!(found, keys.map(|key| format!("{key}\nwritten\n")).concat());
}

#[test]
fn two_journals_of_four_pbft_replicas_have_every_acknowledged_write() {
    no_acknowledged_write_is_lost(&Setup::default());
}

#[test]
fn two_journals_of_three_raft_replicas_have_every_acknowledged_write() {
    no_acknowledged_write_is_lost(&Setup::raft());
}
