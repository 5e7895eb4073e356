//! The way from a cluster that lost its disks in a crash to a new one.

use crate::sealed::sh;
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

/// A cluster of one replica that has recovered these rows, under prefixes that are reserved for the example modules.
fn recovered(rows: &str) -> Cluster {
    let cluster = Cluster::start_with(&Setup { replicas: 1, ..Setup::raft() });
    cluster.wait_owned();
    let modules = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/modules");
    let script = format!(
        "cp '{modules}'/*.wasm .; echo '{rows}' >state.jsonl
        for name in bank invoices; do owner 0 propose reserve $name $name/; done
        owner 0 propose recover state.jsonl; owner 0 recover state.jsonl"
    );
    sh(&cluster, &script).succeeds();
    cluster
}

fn deploy(cluster: &Cluster, name: &str, setup: &str) -> conclave_tests::CommandOutcome {
    sh(
        cluster,
        &format!(
            "owner 0 propose deploy {name} 1 --module {name}.wasm --setup '{setup}' --reader net/client0"
        ),
    )
}

#[test]
fn opening_balances_are_not_added_to_recovered_ones() {
    let cluster = recovered(r#"{"key":"bank/accounts/acme","value":"100"}"#);
    deploy(&cluster, "bank", r#"{"acme":100}"#).exits(4).says(&["issuing money", "--force"]);
    deploy(&cluster, "bank", "{}").succeeds().says(&["recovered rows"]);
    assert_eq!(sh(&cluster, r#"client 0 query bank '"supply"'"#).succeeds().stdout, "100\n");

    // This application has no recovered row, so its events are complete.
    deploy(&cluster, "invoices", r#"{"banks":[]}"#).succeeds();
    sh(&cluster, "client 0 events invoices --after 0 --no-follow").succeeds();
}

#[test]
fn a_stream_of_all_events_fails_for_recovered_rows() {
    let cluster = recovered(r#"{"key":"invoices/banks","value":"[]"}"#);
    deploy(&cluster, "invoices", r#"{"banks":[]}"#).succeeds();
    sh(&cluster, "client 0 events invoices --after 0 --no-follow").exits(4).says(&["recovered"]);
    sh(&cluster, "client 0 events invoices --no-follow").succeeds();
}
