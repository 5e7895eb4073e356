//! The story that `make demo` tells: it checks each of its claims itself.

use conclave_tests::{Running, binaries, command, wait};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// A directory with the programs that `cargo install conclave-node conclave-client` puts there, and no others.
fn installed() -> TempDir {
    let directory = TempDir::with_prefix("conclave-test-").expect("a temporary directory");
    for package in [include_str!("../../node/Cargo.toml"), include_str!("../../client/Cargo.toml")]
    {
        for program in package.split("[[bin]]").skip(1) {
            let name = program.split('"').nth(1).expect("the program's name comes first");
            let built = binaries::conclave().with_file_name(name);
            fs::copy(built, directory.path().join(name)).expect("the program was built");
        }
    }
    directory
}

#[test]
fn the_installed_programs_alone_run_the_whole_demonstration() {
    demonstrate(&["demo", "--fast"]);
}

#[test]
fn the_demonstration_runs_on_tendermint() {
    let told = demonstrate(&["demo", "--fast", "--protocol", "tendermint"]);
    assert!(told.contains("the others skip its turns"), "{told}");
}

#[test]
fn a_demonstration_that_fails_keeps_its_logs_and_says_where() {
    let scratch = TempDir::with_prefix("conclave-test-").expect("a temporary directory");
    let node = scratch.path().join("conclave-node");
    let script =
        "#!/bin/sh\n[ \"$1\" != start ] || { echo out of order; exit 1; }\nexec \"$NODE\" \"$@\"";
    fs::write(&node, script).expect("our own directory");
    fs::set_permissions(&node, fs::Permissions::from_mode(0o700)).expect("our own file");
    let mut demo = Command::new(binaries::conclave().with_file_name("conclave-demo"));
    demo.arg("--node").arg(node).env("TMPDIR", scratch.path());
    let ended = demo.env("NODE", binaries::conclave().with_file_name("conclave-node")).output();
    let errors = String::from_utf8(ended.expect("it runs").stderr).expect("text");
    let (_, kept) = errors.split_once("logs are kept in ").expect(&errors);
    let logs = (0..4).map(|id| fs::read_to_string(format!("{}/cluster/node{id}.log", kept.trim())));
    assert!(logs.flatten().any(|log| log == "out of order\n"), "{errors}");
}

#[test]
fn replicas_that_stall_during_the_vote_only_delay_the_demonstration() {
    let scratch = TempDir::with_prefix("conclave-test-").expect("a temporary directory");
    let mut command = Command::new(binaries::conclave());
    command.args(["demo", "--fast"]).env("TMPDIR", scratch.path());
    let demo = Running::start(&mut command, scratch.path().join("output"));
    demo.prints("[8/18]");
    demo.prints("has made its own keys");
    // The fault: one voter is silent for longer than `propose` waits for it, and another for longer than a client's timeout.
    for node in ["node0", "node[01]"] {
        signal(&scratch, node, Signal::STOP);
        std::thread::sleep(Duration::from_secs(12));
    }
    signal(&scratch, "node[01]", Signal::CONT);
    demo.prints("[12/18]");
}

/// Signals the story's replicas whose homes match a regular expression.
fn signal(scratch: &TempDir, homes: &str, signal: Signal) {
    let pattern = format!("start .*{}/.*/cluster/{homes}$", scratch.path().display());
    let found = command::run_with_input("pgrep".as_ref(), ["-f", &pattern], "", wait::DEADLINE);
    for id in found.succeeds().stdout.lines() {
        let id = id.parse().ok().and_then(Pid::from_raw).expect("the id of a process");
        kill_process(id, signal).expect("our own process");
    }
}

/// Runs the story to its end, and returns what it printed.
fn demonstrate(arguments: &[&str]) -> String {
    let (directory, limit) = (installed(), Duration::from_secs(300));
    let conclave = directory.path().join("conclave");
    let told = command::run_with_input(&conclave, arguments, "", limit);
    let told = told.succeeds().stdout;
    assert!(!told.contains("skipped"), "{told}");
    assert!(told.contains("all 18 steps in"), "{told}");
    assert!(told.contains("Nordsee Customs         (sealed)"), "{told}");
    assert!(told.contains("SH000007 is not on offer to Atlas Marine Insurance"), "{told}");
    assert!(told.contains("is stale: the lock has passed to the holder of token"), "{told}");
    assert!(told.contains("replica 4 votes in place of replica"), "{told}");
    assert!(told.contains("with Raft, acknowledged writes are gone, and nobody noticed"), "{told}");
    assert!(told.contains("not the batch") && !told.contains("Corruption"), "{told}");
    let (_, table) = told.split_once("what was shown").expect("a summary");
    assert!(table.lines().all(|line| line.chars().count() <= 100), "{table}");
    told
}
