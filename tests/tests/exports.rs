//! Copies of a ledger: what they leave out, and how they are made and checked beside a running replica.

use crate::pruning::pruning_after;
use conclave_tests::node::Node;
use conclave_tests::{Cluster, CommandOutcome, Setup, Workload, binaries, command, wait};
use std::fs;
use std::path::Path;

fn node(words: &[&str]) -> CommandOutcome {
    command::run(&binaries::conclave_node(), words)
}

/// As [`Node::ledger`], which is for stopped replicas.
fn ledger(replica: &Node, command: &str, more: &[&str]) -> CommandOutcome {
    node(&[&["ledger", command, "--home", &text(&replica.home)], more].concat())
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

#[test]
fn all_exports_write_the_same_lasting_keys_and_count_the_others() {
    let mut cluster = Cluster::start_with(&Setup { replicas: 1, ..Setup::raft() });
    cluster.wait_owned();
    let granted = cluster.conclave(0, &["lease", "grant", "600"]).succeeds().stdout;
    let lease = granted.split(' ').nth(1).expect("the lease's id");
    for key in ["bank/acme", "lock"] {
        cluster.conclave(0, &["put", key, "1", "--lease", lease]).succeeds();
    }
    cluster.owner(0, &["propose", "reserve", "bank", "bank/"]).succeeds();
    let last = "{\"key\":\"z\",\"value\":\"1\"}\n";
    cluster.conclave_with_input(0, &["import", "-", "--name", "n"], last).succeeds();

    let exported = ledger(&cluster.nodes[0], "export", &["--state"]).succeeds();
    assert_eq!(exported.stdout, last.replace('z', "bank/acme") + last);
    let left_out = "left out: 1 with a lease, 1 with the progress of an import";
    assert!(exported.stderr.contains(left_out), "{exported:?}");
    let (home, genesis) = (text(&cluster.nodes[0].home), text(&cluster.genesis()));
    let [saved, one, two, three] = ["saved", "1", "2", "3"].map(|it| text(&cluster.scratch(it)));
    node(&["snapshot", "save", &saved, "--home", &home]).succeeds();
    cluster.stop_all();
    for (words, file) in [
        (&["snapshot", "export", &saved, "--genesis", &genesis][..], one),
        (&["recover", &home], two),
    ] {
        let report = node(&[words, &["--out", &file, "-w", "json"]].concat()).succeeds().json();
        let counts = ["keys", "left_out_leased_keys", "left_out_progress_keys"];
        assert_eq!(counts.map(|name| report[name].as_u64()), [2, 1, 1].map(Some), "{report}");
        assert_eq!(fs::read_to_string(file).expect("the export"), exported.stdout);
    }
    let report = node(&["recover", &home, "--out", &three]).succeeds().stdout;
    let parts = [left_out, "conclave propose recover", "conclave recover", "conclave import"];
    assert!(parts.map(|part| report.find(part).expect(part)).is_sorted(), "{report}");
}

fn a_ledger_is_checked_under_load_while_it_is_pruned(setup: Setup) {
    let mut cluster = pruning_after(setup, |_| {});
    cluster.start_all();
    cluster.wait_ready();
    let (replica, load) = (&cluster.nodes[0], Workload::start(cluster.client_home(1), "load", 2));
    wait::until("pruning", || {
        (replica.status_number("floor")? > 1).then_some(()).ok_or_else(String::new)
    });
    let height = replica.status_number("height").expect("its status");
    let found = ledger(replica, "verify", &["-w", "json"]).succeeds().json();
    assert!(found["height"].as_u64() >= Some(height), "{found}");
    ledger(replica, "show", &[]).succeeds();
    // Either replica may have pruned the blocks that lead to the other's state.
    ledger(replica, "diff", &["--other", &text(&cluster.nodes[1].home), "--accept-incomplete"])
        .succeeds();
    let (blocks, genesis) = (text(&cluster.scratch("blocks")), text(&cluster.genesis()));
    let audit = || {
        fs::write(&blocks, ledger(replica, "export", &[]).succeeds().stdout).expect("our own file");
        ledger(replica, "audit", &[&blocks, "--genesis", &genesis])
    };
    // This replica keeps so few blocks that it may prune past the export. That must not be called a bad ledger.
    let audited = audit();
    assert!(audited.code == 0 || audited.stderr.contains("since the export"), "{audited:?}");
    assert!(load.finish().failed.is_empty());
    audit().succeeds();
}

#[test]
fn a_running_pbft_replica_is_audited() {
    a_ledger_is_checked_under_load_while_it_is_pruned(Setup::default());
}

#[test]
fn a_running_raft_replica_is_audited() {
    a_ledger_is_checked_under_load_while_it_is_pruned(Setup::raft());
}

#[test]
fn a_running_tendermint_replica_is_audited() {
    a_ledger_is_checked_under_load_while_it_is_pruned(Setup::tendermint());
}
