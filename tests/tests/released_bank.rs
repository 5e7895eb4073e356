//! A cluster of release 0.4, with its bank, switches to version 3 under load and upgrades the bank.
//!
//! The programs of a66fc286 made the data set. Replica 2 has rotated its key, a client was revoked, a key has a lease,
//! and acme has paid 30 of its 100 to globex, which had 50. Replica 3 was killed, and the others were stopped.

use conclave_tests::command::run;
use conclave_tests::{Cluster, Workload, binaries, wait};
use std::path::Path;
use std::process::Command;

const PAYMENT: [&str; 3] =
    ["call", "bank", r#"{"transfer":{"from":"acme","to":"globex","amount":1}}"#];

fn bank() -> Command {
    Command::new(binaries::conclave_bank_node())
}

fn bank_from_another_source() -> Command {
    let mut program = bank();
    program.env("OTHER_SOURCE", "1");
    program
}

fn path(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

#[test]
fn the_bank_of_release_0_4_switches_under_load_and_is_upgraded_to_one_source() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/bank/a66fc286.tar.xz");
    let mut cluster = Cluster::released_elsewhere(&archive);
    cluster.nodes[..3].iter_mut().for_each(|node| node.start_program(bank()));
    cluster.nodes[3].start_program(bank_from_another_source());
    cluster.wait_ready();

    let load = Workload::start(cluster.client_home(1), "load", 2);
    let mut balance = 70;
    let mut pay = |cluster: &Cluster| {
        balance -= 1;
        assert_eq!(cluster.conclave(0, &PAYMENT).succeeds().stdout, format!("{balance}\n"));
    };
    for replica in 0..4 {
        assert_eq!(cluster.nodes[0].status_number("cluster_version"), Ok(2));
        cluster.operator(replica, &["consent", "3", "--make-owner"]).succeeds();
        pay(&cluster);
    }
    for node in &cluster.nodes {
        wait::until("the switch", || {
            let version = node.status_number("cluster_version")?;
            if version == 3 { Ok(()) } else { Err(format!("at version {version}")) }
        });
    }
    load.wait_for_more(20);
    pay(&cluster);
    let lease = std::fs::read_to_string(cluster.scratch("lease")).expect("the lease's id");
    cluster.conclave(0, &["lease", "revoke", lease.trim()]).succeeds();

    upgrade_to_one_source(&mut cluster);
    pay(&cluster);
    the_opening_balance_has_an_author(&cluster);

    let acknowledged = load.finish();
    assert!(acknowledged.failed.is_empty(), "{:?}", acknowledged.failed);
    let stored = cluster.conclave(0, &["get", "load", "--prefix", "--keys-only"]).succeeds().stdout;
    for key in acknowledged.writes.keys() {
        assert!(stored.lines().any(|line| line.as_bytes() == key), "{key:?} is gone");
    }
    cluster.stop_all();
    // This executes the blocks of all three versions again, and compares them with those of the release.
    let home = path(&cluster.nodes[0].home);
    let verified =
        run(&binaries::conclave_bank_node(), ["ledger", "verify", "--home", &home]).succeeds();
    assert_eq!(verified.stderr, "");
}

/// Replica 3 has the upgrade from another source. Its owner cannot vote, and it runs that only if its operator accepts it.
fn upgrade_to_one_source(cluster: &mut Cluster) {
    let motion =
        ["propose", "upgrade", "bank", "2", "--setup", r#"{"initech":5}"#, "--without", "3"];
    let proposed = cluster.owner(0, &motion).succeeds();
    assert!(proposed.stderr.contains("replica 3 has version 2"), "{}", proposed.stderr);
    let approval = ["approve", proposed.stdout.trim()];
    cluster.owner(3, &approval).exits(3).says(&["another source"]);
    for voter in [1, 2] {
        cluster.owner(voter, &approval).succeeds();
    }
    assert_eq!(cluster.nodes[3].wait_for_exit().code(), Some(5));
    assert!(cluster.nodes[3].log_text().contains("the source on which the owners voted"));
    cluster.nodes[3].start_program_with(bank_from_another_source(), &["--accept-build"]);
    cluster.wait_ready();
}

fn the_opening_balance_has_an_author(cluster: &Cluster) {
    let (key, receipt) = ("bank/accounts/initech", path(&cluster.scratch("opening.json")));
    let history = cluster.conclave(0, &["history", key]).succeeds().stdout;
    assert!(history.contains("the vote on proposal"), "{history}");
    cluster.conclave(0, &["receipt", "get", key, "--out", &receipt]).succeeds();
    let genesis = path(&cluster.genesis());
    let verify = |file| cluster.conclave(0, &["receipt", "verify", file, "--genesis", &genesis]);
    let proven = verify(&receipt).succeeds().stdout;
    assert!(proven.contains(r#"{key: "bank/accounts/initech", put: [1, "5"]}"#), "{proven}");
    let released = path(&cluster.scratch("receipt3.json"));
    verify(&released).succeeds();
}
