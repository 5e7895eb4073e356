//! Runs the commands of "Back up and restore" in `docs/operate/routine.md`.

use super::{page, sections};
use conclave_tests::shell::{Shell, blocks, matches};
use conclave_tests::{Cluster, Setup, wait};

/// Runs the blocks of a section beside the cluster's directory `net`, and compares their output with the page.
fn follow(cluster: &Cluster, heading: &str) {
    let page = page("operate/routine.md");
    let (_, section) = sections(&page).find(|(it, _)| *it == heading).expect("a section");
    let (shell, mut output) = (Shell::new(cluster.scratch(""), ""), String::new());
    for (language, text) in blocks(section) {
        match language {
            "text" => {
                assert!(matches(text, &output), "the page shows:\n{text}\nprinted was:\n{output}")
            }
            _ => output = shell.run(text).stdout,
        }
    }
    assert!(!output.is_empty(), "{heading} has no commands");
}

#[test]
fn a_snapshot_is_saved_restored_and_recovered_into_a_new_cluster() {
    let mut old = Cluster::start();
    old.conclave(0, &["put", "shipment/1", "in transit"]).succeeds();
    old.wait_settled(1);
    follow(&old, "Save a snapshot");
    old.nodes[1].stop();
    follow(&old, "Restore one replica");
    old.nodes[1].start();
    wait::until("the restored replica to be ready", || old.nodes[1].ready());

    let kept = [old.scratch("backup.snapshot"), old.genesis()]
        .map(|it| std::fs::read(it).expect("a file"));
    drop(old);
    let new = Cluster::start_with(&Setup::tendermint());
    for (name, bytes) in ["backup.snapshot", "old-genesis.toml"].into_iter().zip(kept) {
        std::fs::write(new.scratch(name), bytes).expect("our own directory");
    }
    follow(&new, "Start a new cluster from a snapshot");
    let found = new.conclave(0, &["get", "shipment/1"]).succeeds().stdout;
    assert_eq!(found, "shipment/1\nin transit\n");
}
