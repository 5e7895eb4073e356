//! Fencing tokens through the switch to cluster version 3 and a change of members.

use conclave_protocol::version::ClusterVersion;
use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::{Cluster, Running, Setup, binaries, wait};
use rustix::process::Signal;
use std::process::Command;

/// Saves the token under the name `$0`, prints its key, and keeps the lock.
const JOB: &str = r#"cp "$CONCLAVE_LOCK_RECEIPT" "$0"; echo "$CONCLAVE_LOCK_KEY"; exec sleep 3600"#;

#[test]
fn only_the_holder_has_a_token_after_the_switch_even_if_it_waited_from_before() {
    let cluster =
        Cluster::start_with(&Setup { version: ClusterVersion::GOVERNED, ..Setup::default() });
    cluster.wait_owned();
    let first = contend(&cluster, &["lock", "crane"], "first");
    first.prints("crane/");
    let mut waiter = contend(&cluster, &["elect", "crane", "me"], "waiter");
    wait::until("the waiter's claim", || {
        let count = bystander(&cluster, &["get", "--prefix", "crane/", "--count-only"]);
        if count.trim() == "2" { Ok(()) } else { Err(count) }
    });
    switch_and_rotate(&cluster);
    first.signal(Signal::TERM);
    waiter.prints("crane/");

    let bare =
        verify(&cluster, "first", &[]).succeeds().says(&["any client could present it"]).json();
    assert_eq!(bare["signed"], false);
    verify(&cluster, "first", &["--strict"]).exits(1).says(&["strict fence"]);
    let (pin, old) = (path(&cluster, "pin"), bare["token"].to_string());
    bystander(&cluster, &["put", "pin", "now", "--receipt", &pin]);
    verify(&cluster, "first", &["--pin", &pin]).exits(1).says(&["take the lock again"]);
    verify(&cluster, "first", &["--pin", &pin, "--at-least", &old]).succeeds().says(&["old keys"]);
    let signed =
        verify(&cluster, "waiter", &["--strict", "--pin", &pin, "--at-least", &old]).succeeds();
    assert_eq!(signed.stderr, "");
    assert_eq!(signed.json()["signed"], true);

    waiter.signal(Signal::TERM);
    waiter.ends();
    let third = contend(&cluster, &["lock", "crane"], "third");
    let key = third.prints("\n");
    verify(&cluster, "third", &["--strict"]).succeeds();
    bystander(&cluster, &["receipt", "get", key.trim(), "--out", &path(&cluster, "fetched")]);
    verify(&cluster, "fetched", &[]).exits(1).says(&["lacks the holder's signature"]);
}

fn switch_and_rotate(cluster: &Cluster) {
    for replica in 0..cluster.nodes.len() {
        cluster.operator(replica, &["consent", "3"]).succeeds();
    }
    for node in &cluster.nodes {
        wait::until("the switch", || {
            let version = node.status_number("cluster_version")?;
            if version == 3 { Ok(()) } else { Err(format!("at version {version}")) }
        });
    }
    cluster.rotate(3, &["--force"]);
    cluster.wait_rotated(3);
}

/// Runs [`JOB`] under a lease that outlasts the test.
fn contend(cluster: &Cluster, words: &[&str], name: &str) -> Running {
    let mut command = Command::new(binaries::conclave());
    command.arg("--home").arg(cluster.client_home(0)).arg("--timeout=60s").args(words);
    command.args(["--ttl=60m", "--", "sh", "-c", JOB, &path(cluster, name)]);
    command.env("TMPDIR", cluster.scratch(""));
    Running::start(&mut command, cluster.scratch(&format!("{name}.out")))
}

fn bystander(cluster: &Cluster, words: &[&str]) -> String {
    cluster.conclave(1, &[&["--timeout=60s"], words].concat()).succeeds().stdout
}

fn verify(cluster: &Cluster, name: &str, more: &[&str]) -> CommandOutcome {
    let (file, genesis) = (path(cluster, name), cluster.genesis().display().to_string());
    let words = ["token", "verify", &file, "--lock", "crane", "--genesis", &genesis, "-w", "json"];
    command::run(&binaries::conclave(), words.iter().chain(more))
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.scratch(&format!("{name}.json")).display().to_string()
}
