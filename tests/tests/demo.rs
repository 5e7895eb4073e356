//! The story that `make demo` tells: it checks each of its claims itself.

use conclave_tests::{binaries, command};
use std::fs;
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
