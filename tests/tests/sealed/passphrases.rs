//! A home's passphrase covers its encryption keys.

use conclave_tests::{Cluster, Setup};

use super::{sh, start};

const KEY: &str = "net/client0/encryption-key.1";

fn with_passphrase() -> Cluster {
    let cluster = start(Setup::default());
    let script = format!(
        "echo one >one; echo two >two; client 0 put deals/7 410; cp {KEY} plain; client 0 passphrase --new-from one"
    );
    sh(&cluster, &script).succeeds();
    cluster
}

/// Checks that the encryption key has the passphrase in this file, and that one reading of it opens the whole home.
#[track_caller]
fn assert_protected(cluster: &Cluster, file: &str) {
    let script = format!(
        "cat {file} | CONCLAVE_PASSPHRASE_FILE=/dev/stdin conclave --home net/client0 get deals/7 | grep -x 410
        grep OPENSSH {KEY}; ssh-keygen -y -P {file} -f {KEY}"
    );
    sh(cluster, &script).succeeds();
}

#[test]
fn the_passphrase_of_an_encryption_key_is_added_changed_and_removed_with_the_homes() {
    let cluster = with_passphrase();
    sh(&cluster, &format!("grep OPENSSH {KEY}")).succeeds();
    assert_protected(&cluster, "one");
    sh(&cluster, "export CONCLAVE_PASSPHRASE_FILE=one; client 0 passphrase --new-from two")
        .succeeds();
    assert_protected(&cluster, "two");
    let remove = format!(
        "export CONCLAVE_PASSPHRASE_FILE=two; client 0 passphrase --remove; cmp plain {KEY}"
    );
    sh(&cluster, &remove).succeeds();
}

#[test]
fn a_key_that_arrives_later_gets_the_homes_passphrase() {
    let cluster = with_passphrase();
    let hand_out = "owner 0 sealed key --out net/client0";
    sh(&cluster, &format!("{hand_out}; rm {KEY}")).succeeds();
    for option in ["", "--passphrase-from two"] {
        sh(&cluster, &format!("{hand_out} {option}")).exits(3).says(&["--passphrase-from"]);
        assert!(!cluster.scratch(KEY).exists());
    }
    sh(&cluster, &format!("{hand_out} --passphrase-from one; grep OPENSSH {KEY}")).succeeds();
    assert_protected(&cluster, "one");
    // Release 0.8 has left such a file, and so does a copy from another machine.
    sh(&cluster, &format!("cp plain {KEY}")).succeeds();
    assert_protected(&cluster, "one");
}
