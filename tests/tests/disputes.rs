//! Real replicas whose builds compute different ledgers, or lack an application, and `ledger rebuild`.

use crate::snapshots::{refused, tree};
use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::machine::{Machine, SyncFault};
use conclave_tests::node::Node;
use conclave_tests::{Cluster, Setup, binaries, wait};
use serde_json::Value;
use std::fs;
use std::process::Command;

/// The greetings of the right build and of the wrong one.
const RIGHT: &str = "Hello";
const WRONG: &str = "HELLO";

fn start(node: &mut Node, greeting: &str) {
    let mut program = Command::new(binaries::conclave_greeter());
    program.env("GREETING", greeting);
    node.start_program(program);
}

/// Runs a command of `ledger` with the build that has this greeting.
fn ledger(node: &Node, greeting: &str, words: &[&str]) -> CommandOutcome {
    let (variable, program) = (format!("GREETING={greeting}"), binaries::conclave_greeter());
    let (program, home) = (program.to_string_lossy(), node.home.to_string_lossy());
    let before = [&*variable, &*program, "ledger"];
    command::run("env".as_ref(), [&before[..], words, &["--home", &home, "-w", "json"]].concat())
}

fn wait_not_ready(node: &Node, words: &str) {
    wait::until("the replica to say why it is not ready", || match node.ready() {
        Err(reason) if reason.contains(words) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn two_builds_of_an_application_are_named_and_a_rebuild_revives_the_cluster() {
    let mut cluster = Cluster::generate(&Setup::default());
    for (node, greeting) in cluster.nodes.iter_mut().zip([RIGHT, RIGHT, WRONG, WRONG]) {
        start(node, greeting);
    }
    cluster.wait_ready();
    cluster.wait_owned();
    wait::until("the owners to see the application", || {
        let listed = cluster.owner(0, &["applications"]);
        if listed.code == 0 { Ok(()) } else { Err(listed.stderr) }
    });
    let proposal = cluster.owner(0, &["propose", "deploy", "greeter", "1"]).succeeds().stdout;
    for owner in 1..4 {
        cluster.owner(owner, &["approve", proposal.trim()]).succeeds();
    }
    cluster.conclave(0, &["put", "before", "1"]).succeeds();
    let snapshot = cluster.scratch("snapshot").to_string_lossy().into_owned();
    cluster.operator(3, &["snapshot", "save", &snapshot, "--wait", "60"]).succeeds();
    // Either half may answer, or neither if the dispute is found first.
    let _ = cluster.conclave(0, &["call", "greeter", "\"acme\""]);
    for node in &cluster.nodes {
        wait_not_ready(node, "disputed");
        assert_eq!(node.metric("conclave_ledger_disputed"), Ok(1.0));
    }

    cluster.conclave(0, &["status"]).exits(5).says(&["4 of 4 replicas are disputed"]);
    let doctor = cluster.conclave(0, &["doctor"]).exits(5).stdout;
    assert!(doctor.starts_with("Nothing can be written: the ledgers of"), "{doctor}");
    let groups = doctor.lines().find(|line| line.starts_with("The ledgers differ")).expect(&doctor);
    let (one, other) = groups.split_once("; ").expect(groups);
    assert!(one.contains("(0)") && one.contains("(1)") && one.contains("greeter 1"), "{one}");
    assert!(other.contains("(2)") && other.contains("(3)") && other.contains("rebuild"), "{other}");
    let receipt = cluster.scratch("receipt").to_string_lossy().into_owned();
    for words in [
        &["put", "during", "1"][..],
        &["get", "before", "--consistency", "stale"],
        &["receipt", "get", "before", "--out", &receipt],
    ] {
        let outcome = cluster.conclave(0, &[words, &["--timeout", "1s"]].concat());
        assert!(outcome.code != 0 && outcome.stdout.is_empty(), "{outcome:?}");
    }

    refused(ledger(&cluster.nodes[2], RIGHT, &["rebuild"]), 6, "in use");
    cluster.stop_all();
    start(&mut cluster.nodes[0], RIGHT);
    wait_not_ready(&cluster.nodes[0], "disputed");
    refused(cluster.nodes[2].ledger("rebuild", &[]), 3, "which this program lacks");
    for (node, from) in cluster.nodes[2..].iter().zip([&[][..], &["--snapshot", &snapshot]]) {
        let journal = tree(&node.data().join("journal"));
        let rebuilt = ledger(node, RIGHT, &[&["rebuild"], from].concat()).succeeds().json();
        assert_eq!(rebuilt["start_height"] == 0, from.is_empty());
        assert_eq!(rebuilt["changed_results"], 1);
        assert!(one.contains(&rebuilt["state_root"].as_str().expect("a hash")[..12]), "{rebuilt}");
        let changes = fs::read(rebuilt["changes"].as_str().expect("a path")).expect("the list");
        let change: Value = serde_json::from_slice(&changes).expect("one line");
        assert_eq!(change["height"], rebuilt["first_changed_height"]);
        assert_eq!(change["old_outcome"]["reply"], "\"HELLO, acme\"");
        assert_eq!(change["new_outcome"]["reply"], "\"Hello, acme\"");
        assert!(journal == tree(&node.data().join("journal")), "the journal was written");
        let verified = ledger(node, RIGHT, &["verify"]).succeeds().json();
        assert_eq!(verified["blocks_checked"], rebuilt["height"]);
    }
    cluster.nodes[1..].iter_mut().for_each(|node| start(node, RIGHT));
    cluster.wait_ready();
    cluster.conclave(0, &["put", "after", "1"]).succeeds();
    let greeting = cluster.conclave(0, &["query", "greeter", "\"acme\""]).succeeds().stdout;
    assert!(greeting.contains(RIGHT), "{greeting}");
    for node in &cluster.nodes {
        assert_eq!(node.metric("conclave_ledger_disputed"), Ok(0.0));
        assert!(!node.log_text().contains("asks to rejoin"), "{}", node.log_text());
    }

    // The greeting is certified by now.
    cluster.nodes[3].stop();
    refused(ledger(&cluster.nodes[3], WRONG, &["rebuild"]), 4, "contradicts the stable checkpoint");
    assert!(!cluster.nodes[3].data().join("ledger/rebuild").exists());
    start(&mut cluster.nodes[3], RIGHT);
    cluster.wait_ready();

    // In an idle cluster no block shows that a program lacks the application.
    let height = cluster.wait_settled(1);
    wait::until("a checkpoint of the last block", || {
        let status = cluster.nodes[3].status()?;
        let is_idle =
            status["checkpoint"] == status["height"] && status["height"].as_u64() >= Some(height);
        if is_idle { Ok(()) } else { Err(status.to_string()) }
    });
    cluster.nodes[3].stop();
    cluster.nodes[3].start();
    wait_not_ready(&cluster.nodes[3], "needs version 1 of the application greeter");
    wait::until("doctor to name the replica", || {
        let doctor = cluster.conclave(0, &["doctor"]).stdout;
        if doctor.contains("(3) is not ready: block") { Ok(()) } else { Err(doctor) }
    });
}

#[test]
fn a_rebuild_that_is_killed_or_loses_space_leaves_the_old_ledger_or_is_finished_by_the_next_one() {
    let mut cluster = Cluster::start_with(&Setup { in_memory: true, ..Setup::default() });
    cluster.conclave(0, &["put", "key", "value"]).succeeds();
    cluster.wait_settled(1);
    cluster.stop_all();
    let node = &cluster.nodes[0];
    let blocks = node.ledger("export", &[]).succeeds().stdout;
    let (directory, copy) = (node.data().join("ledger"), cluster.scratch("copy"));
    node.save(&copy);
    let words = ["ledger", "rebuild", "--home", &node.home.to_string_lossy()].map(String::from);
    // The old ledger's files were synced by earlier processes, which the harness cannot know: it must cut none.
    let unsynced = cluster.scratch("unsynced");
    fs::create_dir(&unsynced).expect("a new directory");
    // Returns the exit code, and whether the command ended between the two ledgers.
    let interrupt = |fault| {
        let machine = Machine { sync_fault: Some(fault), ..Machine::default() };
        let outcome = machine.run(&cluster.scratch(""), &words, &unsynced);
        let mut export = node.ledger("export", &[]);
        let is_half_replaced = export.code != 0;
        if is_half_replaced {
            refused(export, 6, "run `ledger rebuild` again");
            node.ledger("rebuild", &[]).succeeds().says(&["was interrupted"]);
            assert!(directory.join("set-aside-1/old/CURRENT").exists(), "{outcome:?}");
            export = node.ledger("export", &[]);
        }
        assert!(export.stdout == blocks, "other blocks after {outcome:?}");
        node.restore(&copy);
        (outcome.code, is_half_replaced)
    };
    // Most syncs are RocksDB's, in a draft that nothing depends on. Those of the exchange come last, and all are tried.
    let mut syncs = (1..).step_by(16);
    let end = syncs.find(|sync| interrupt(SyncFault::PowerFails(*sync)).0 == 0).expect("it ends");
    let mut half_replaced = 0;
    for sync in (1..end).rev() {
        let (_, is_half_replaced) = interrupt(SyncFault::PowerFails(sync));
        if is_half_replaced {
            half_replaced += 1;
            assert_eq!(interrupt(SyncFault::Full(sync)).0, 6);
        } else if half_replaced > 0 {
            break;
        }
    }
    assert_eq!(interrupt(SyncFault::Full(end / 2)), (6, false));
    assert!(half_replaced > 4, "the exchange was interrupted {half_replaced} times");
    node.ledger("rebuild", &[]).succeeds();
    cluster.start_all();
    cluster.wait_ready();
    assert!(!cluster.nodes[0].log_text().contains("asks to rejoin"));
}
