//! Tests of how `conclave demo` finds the program `conclave-demo`.

use crate::command::stderr;

use std::fs;
use std::process::{Command, Output};
use tempfile::TempDir;

#[test]
fn a_missing_demonstration_is_reported_in_one_line_and_still_has_its_help() {
    let root = conclave_alone();
    let output = run(&root, &["demo", "--fast"]);
    let said = stderr(&output);
    assert_eq!(output.status.code(), Some(6), "{said}");
    assert!(said.starts_with("error: the demonstration needs the program conclave-demo"), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(run(&root, &["demo", "--help"]).status.success());
}

#[test]
fn the_demonstration_is_found_in_both_places_and_uses_the_node_beside_conclave() {
    for place in ["bin", "lib/conclave"] {
        let root = conclave_alone();
        install(&root, env!("CARGO_BIN_EXE_conclave-demo"), &format!("{place}/conclave-demo"));
        // This node cannot run, so the story ends at once with an error that names it.
        fs::write(root.path().join("bin/conclave-node"), "").unwrap();
        let output = run(&root, &["--timeout", "1s", "demo", "--fast", "-w", "json"]);
        let said = stderr(&output);
        assert_eq!(output.status.code(), Some(6), "{place}: {said}");
        assert!(said.starts_with("error: cannot run"), "{place}: {said}");
        assert!(said.contains("/bin/conclave-node: "), "{place}: {said}");
    }
}

/// A directory with `bin/conclave` and nothing else. It lies in the build's directory, because a hard link cannot leave
/// its file system.
fn conclave_alone() -> TempDir {
    let root = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a temporary directory");
    install(&root, env!("CARGO_BIN_EXE_conclave"), "bin/conclave");
    root
}

/// Makes a hard link. The child of another test could inherit a copy while it is open for writing, and the system would
/// then refuse to run it.
fn install(root: &TempDir, built: &str, to: &str) {
    let to = root.path().join(to);
    fs::create_dir_all(to.parent().expect("below the root")).expect("our own directory");
    fs::hard_link(built, to).expect("the program of this package");
}

fn run(root: &TempDir, arguments: &[&str]) -> Output {
    let conclave = root.path().join("bin/conclave");
    Command::new(conclave).args(arguments).output().expect("the program of this package")
}
