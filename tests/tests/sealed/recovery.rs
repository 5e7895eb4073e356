//! Sealed values move into a new cluster, and seals come to a cluster of release 0.5.

use conclave_tests::{Cluster, Setup, Workload, audit, binaries, command, wait};
use std::fs;
use std::path::Path;

use super::{deals, hand_out, recipient, start, text};

#[test]
fn a_recovery_keeps_sealed_values_readable() {
    let mut old = start(Setup::raft());
    old.conclave(0, &["put", "deals/1", "one"]).succeeds();
    old.owner(0, &["sealed", "add", "deals/", &recipient(&old, 1, &["--next"])]).succeeds();
    old.conclave(0, &["put", "deals/2", "two"]).succeeds();
    old.wait_settled(1);
    old.stop_all();
    let kept = tempfile::tempdir().expect("a directory");
    let [state, snapshot, exported, key] =
        ["state", "snapshot", "exported", "owner/key"].map(|it| text(&kept.path().join(it)));
    let node = |words: &[&str]| command::run(&binaries::conclave_node(), words).succeeds().stdout;
    let homes = [0, 1].map(|id| text(&old.nodes[id].home));
    assert!(node(&["recover", "--out", &state, &homes[0], &homes[1]]).contains("--continue"));
    node(&["snapshot", "save", &snapshot, "--accept-incomplete", "--home", &homes[0]]);
    node(&[
        "snapshot",
        "export",
        &snapshot,
        "--genesis",
        &text(&old.genesis()),
        "--out",
        &exported,
    ]);
    assert_eq!(
        fs::read(&exported).expect("it was written"),
        fs::read(&state).expect("it was written")
    );
    fs::create_dir(kept.path().join("owner")).expect("our own directory");
    fs::copy(old.nodes[0].home.join("owner/key"), &key).expect("the owner's key");
    let handed_out = text(&kept.path().join("encryption-key.1"));
    fs::copy(old.client_home(0).join("encryption-key.1"), &handed_out).expect("a client's key");
    drop(old);

    let new = Cluster::start_with(&Setup::raft());
    new.conclave(0, &["import", "--prefix", "", "--layout", "jsonl", &state])
        .exits(3)
        .says(&["propose recover"]);
    new.owner(0, &["propose", "recover", &state]).exits(4).says(&["--continue"]);
    let create = ["sealed", "create", "deals/", &recipient(&new, 1, &[]), "--continue", &state];
    new.owner(0, &create).exits(3).says(&["--earlier-key"]);
    new.owner(0, &[&create[..], &["--earlier-key", &handed_out, "--dry-run"]].concat()).succeeds();
    new.owner(0, &[&create[..], &["--earlier-key", &key]].concat()).succeeds();
    let proposal = new.owner(0, &["propose", "recover", &state]).succeeds().stdout;
    new.owner(1, &["approve", proposal.trim(), "--state", &state]).succeeds();
    new.owner(1, &["recover", &state]).succeeds();
    hand_out(&new, 1);
    new.conclave(1, &["put", "deals/3", "three"]).succeeds();
    assert_eq!(deals(&new, 1), "one two three");
    drop(new);

    let taken = Cluster::start_with(&Setup::raft());
    taken
        .owner(1, &["sealed", "create", "deals/", "--continue", &state, "--earlier-key", &key])
        .succeeds();
    taken.owner(0, &["propose", "recover", &state]).exits(4).says(&["belonged to \"acme\""]);
}

#[test]
fn a_cluster_of_release_0_5_switches_under_load_and_seals_a_prefix() {
    let mut cluster =
        Cluster::released(&Path::new(env!("CARGO_MANIFEST_DIR")).join("released/26d1af36.tar.xz"));
    cluster.start_all();
    cluster.wait_ready();
    let load = Workload::start(cluster.client_home(1), "load", 2);
    let create = || cluster.owner(0, &["sealed", "create", "deals/"]);
    create().exits(3).says(&["consent 4"]);
    for replica in &cluster.voters {
        cluster.operator(*replica, &["consent", "4"]).succeeds();
    }
    wait::until("the switch to version 4", || {
        Some(create()).filter(|it| it.code == 0).ok_or_else(String::new)
    });
    hand_out(&cluster, 0);
    cluster.conclave(0, &["put", "deals/1", "one"]).succeeds();
    assert_eq!([0, 1].map(|it| deals(&cluster, it)), ["one", "(sealed)"]);
    load.wait_for_more(20);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}
