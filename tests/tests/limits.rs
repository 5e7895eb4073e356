//! Every reader of files and streams takes an input at its limit and refuses one beyond it, in 1 GB of address space.
//!
//! `limits.txt` is the table, and explains its entries.
#![allow(clippy::unwrap_used, reason = "a test that cannot read its table fails")]

use conclave_tests::shell::Shell;
use conclave_tests::{Cluster, Setup};
use std::fs;
use std::path::Path;

/// Precedes each script of the table.
const PRELUDE: &str = r#"
    fill() { yes "$2" | tr -d '\n' | head -c "$1"; }
    repeat() { fill $(($1 * ${#2})) "$2"; }
    pad() { cat "$2"; fill $(($1 - $(wc -c <"$2"))) "$(printf %100s)"; }
    nest() { repeat "$1" "$(repeat 100 '{"":')0$(repeat 100 '}'),"; }
    rm -rf net/home in; cp -a net/client0 net/home; export CONCLAVE_HOME=net/home
    ulimit -v 1000000
"#;

#[test]
fn each_reader_takes_an_input_at_its_limit_and_refuses_one_beyond_it() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let table = fs::read_to_string(tests.join("tests/limits.txt")).unwrap();
    let page = fs::read_to_string(tests.join("../docs/reference/limits.md")).unwrap();
    let (cluster, raft) = (Cluster::start(), Cluster::generate(&Setup::raft()));
    let (vectors, raft) = (tests.join("vectors"), raft.base());
    let variables = format!("VECTORS='{}' RAFT='{}'", vectors.display(), raft.display());
    let shell = Shell::new(cluster.scratch(""), &variables);
    let mut failures = Vec::new();
    for entry in table.split("\n\n").skip(1) {
        let lines = Vec::from_iter(entry.lines());
        let [row, limit, script @ .., at, beyond] = &lines[..] else { panic!("{entry}") };
        assert!(page.lines().any(|it| it.starts_with(row)), "limits.md lacks the row {row}");
        let limit: u64 = limit.strip_prefix("N = ").unwrap().parse().unwrap();
        let expected = [at.strip_prefix("at: "), beyond.strip_prefix("beyond: ")];
        for (size, expected) in (limit..).zip(expected.map(Option::unwrap)) {
            let (code, words) = expected.split_once(' ').unwrap_or((expected, ""));
            let outcome = shell.attempt(&format!("{PRELUDE}N={size}\n{}", script.join("\n")));
            let said = outcome.stderr + &outcome.stdout;
            if outcome.code.to_string() != code || !said.contains(words) {
                let code = outcome.code;
                failures
                    .push(format!("{row} at {size}: expected {expected}, got {code} {said:.400}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn old_versions_of_a_key_are_fetched_without_holding_the_later_ones() {
    let cluster = Cluster::start();
    let shell = Shell::new(cluster.client_home(0), "");
    let write = "for n in $(seq 40); do printf %-1000000s $n | conclave put doc --stdin; done";
    shell.run(&format!("{write}; conclave delete doc; {write}"));
    let limited = |command: &str| shell.run(&format!("ulimit -d 60000; {command}")).stdout;
    assert!(
        limited("conclave receipt get doc --version 2 --out doc.json").contains("version 2 of")
    );
    let table = limited("conclave history doc --deleted");
    let versions = table.lines().filter_map(|it| it.split(' ').next()?.parse::<u32>().ok());
    assert!(versions.eq((1..=40).rev().chain((1..=40).rev())), "{table}");
    assert!(table.contains("No earlier change is left out"), "{table}");
}
