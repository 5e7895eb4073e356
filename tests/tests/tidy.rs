//! Rules that no compiler checks: which code may depend on which, and that nothing is left half done.
//!
//! Each rule collects all its violations before it fails, one line each, as `path:line: what is wrong`.
#![allow(clippy::unwrap_used, reason = "a test that cannot read the tree fails")]

#[path = "tidy/circles.rs"]
mod circles;
#[path = "tidy/mistakes.rs"]
mod mistakes;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Paths in which the engines may be called by name. All other code uses the trait `Engine`.
const ENGINE_NAMES_ALLOWED: &[&str] = &[
    "consensus/engines/src/pbft",
    "consensus/engines/src/raft",
    "consensus/engines/src/tendermint",
    // Declares the modules.
    "consensus/engines/src/lib.rs",
    // These state the protocols' names, the faults that each tolerates, and its proofs and words.
    "consensus/protocol/src/protocols.rs",
    "consensus/protocol/src/quorum.rs",
    "consensus/protocol/src/commit_proof.rs",
    "consensus/protocol/src/evidence/terminology.rs",
    // These read a journal without running its engine.
    "consensus/src/host/journals.rs",
    "consensus/src/host/restoring.rs",
    "config",
    // Spells the fields of etcd, some of which are named after its own Raft.
    "client/etcd/src/json/responses.rs",
    // The one match on the engine.
    "node/src/program.rs",
    // Replicas that lie, each around an engine that does not.
    "node/src/traitor",
    "node/src/bin/conclave-traitor.rs",
    "sim",
    "tests",
    "benches",
];

/// The crates that do IO or know the time.
const IO: &[&str] =
    &["tokio", "quinn", "quinn-proto", "rocksdb", "rustls", "socket2", "tracing-subscriber"];

/// The crates that only a replica needs to run.
const REPLICA: &[&str] = &["conclave-engines", "conclave-ledger", "conclave-module", "wasmi"];

/// The crates on which a package must not depend, not even through others.
const DEPENDENCIES_FORBIDDEN: &[(&str, &[&[&str]])] = &[
    ("application", &[&["conclave-crypto", "tokio"]]),
    ("crypto", &[&["conclave-protocol", "tokio", "rocksdb"]]),
    ("protocol", &[IO, REPLICA]),
    ("engines", &[IO, &["conclave-ledger", "conclave-client-core", "wasmi"]]),
    ("ledger", &[IO, &["conclave-engines", "conclave-client-core"]]),
    ("client-core", &[IO, REPLICA]),
    ("consensus", &[IO, &["conclave-client-core", "conclave-config"]]),
    ("config", &[REPLICA, &["conclave-client-core", "tokio", "quinn", "rocksdb"]]),
    ("verdict", &[REPLICA, &["conclave-client-core", "tokio"]]),
    ("client-lib", &[REPLICA, &["clap", "conclave-etcd", "rocksdb"]]),
    ("archive", &[&["conclave-engines", "rocksdb"]]),
    ("http", &[&["conclave-protocol"]]),
    ("etcd", &[REPLICA, &["conclave-client-lib", "rocksdb"]]),
    ("client", &[&["conclave-engines", "rocksdb", "tikv-jemallocator"]]),
    ("sim", &[&["conclave-client-lib", "tokio", "rocksdb"]]),
];

/// The attributes of a module that only tests use.
const FOR_TESTS: [&str; 2] = ["#[cfg(test)]", r#"#[cfg(any(test, feature = "fixture"))]"#];

/// One source file of the workspace.
struct Source {
    /// Relative to the root, with `/`.
    path: String,
    text: String,
    /// Whether the whole file is tests.
    is_test: bool,
}

impl Source {
    fn new(path: String, text: String) -> Self {
        let mut parts = path.split('/');
        let package = parts.next().unwrap_or_default();
        let is_test =
            package == "benches" || parts.any(|part| part == "tests" || part == "tests.rs");
        Self { path, text, is_test }
    }

    /// The modules that this file declares for tests alone, as paths without their ending.
    fn test_modules(&self) -> Vec<String> {
        let stem = self.path.trim_end_matches(".rs");
        let directory = match stem.rsplit_once('/') {
            Some((directory, "mod" | "lib" | "main")) => directory,
            _ => stem,
        };
        let lines: Vec<&str> = self.text.lines().map(str::trim).collect();
        let declared =
            lines.windows(2).filter(|pair| FOR_TESTS.contains(&pair[0])).filter_map(|pair| {
                let (_, module) = pair[1].strip_suffix(';')?.split_once("mod ")?;
                Some(format!("{directory}/{module}"))
            });
        declared.collect()
    }

    /// The lines before the module of unit tests, numbered from 1.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let mut in_tests = false;
        let mut lines = self.text.lines().peekable();
        let mut number = 0;
        std::iter::from_fn(move || {
            let line = lines.next()?;
            number += 1;
            let next_is_module = lines.peek().is_some_and(|next| next.ends_with("mod tests {"));
            let is_for_tests = line.starts_with("#[cfg(") && line.contains("test");
            in_tests = in_tests || (is_for_tests && next_is_module);
            (!in_tests).then_some((number, line))
        })
    }
}

/// A line without its comment. A `//` inside a string is rare, and then the rest of the string is not looked at.
fn code(line: &str) -> &str {
    line.split("//").next().unwrap_or(line)
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_path_buf()
}

/// The workspace's source files, sorted by path.
fn sources() -> Vec<Source> {
    let root = root();
    let mut sources = Vec::new();
    for package in [
        "application",
        "system",
        "crypto",
        "consensus",
        "config",
        "archive",
        "verifier/rust",
        "http",
        "node",
        "client-lib",
        "client",
        "sim",
        "tests",
        "benches",
    ] {
        collect(&root, &root.join(package), &mut sources);
    }
    // These stand for users' programs, which our rules do not bind.
    sources.retain(|source| !is_in(&source.path, "tests/released/examples"));
    assert!(sources.len() > 20, "the tree was not found at {}", root.display());
    sources.sort_by(|a, b| a.path.cmp(&b.path));
    let test_modules: Vec<String> = sources.iter().flat_map(Source::test_modules).collect();
    for source in &mut sources {
        let stem = source.path.trim_end_matches(".rs");
        source.is_test |= test_modules.iter().any(|module| is_in(stem, module));
    }
    sources
}

fn collect(root: &Path, directory: &Path, sources: &mut Vec<Source>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "target") {
                collect(root, &path, sources);
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let relative = path.strip_prefix(root).unwrap().to_str().unwrap().replace('\\', "/");
            sources.push(Source::new(relative, fs::read_to_string(&path).unwrap()));
        }
    }
}

/// Whether `path` is `prefix` or lies below it.
fn is_in(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn fail_if_any(rule: &str, violations: &str) {
    assert!(violations.is_empty(), "{rule}:\n{violations}");
}

#[test]
fn production_optimizes_the_shipped_crates_that_the_everyday_build_does_not() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let first_group = |profile: &str, level: &str| -> Vec<&str> {
        let (_, table) = manifest.split_once(&format!("[profile.{profile}.package]\n")).unwrap();
        let lines = table.lines().skip_while(|line| line.starts_with('#'));
        lines.map_while(|line| line.strip_suffix(level)).collect()
    };
    let unoptimized = first_group("release", ".opt-level = 0");
    assert!(unoptimized.contains(&"conclave-client"), "{unoptimized:?}");
    assert_eq!(first_group("production", ".opt-level = 3"), unoptimized);
}

#[test]
fn the_engines_are_called_by_name_only_where_one_is_chosen() {
    let mut found = String::new();
    for source in sources() {
        let is_allowed = ENGINE_NAMES_ALLOWED.iter().any(|prefix| is_in(&source.path, prefix));
        if is_allowed || source.is_test {
            continue;
        }
        for (number, line) in source.lines() {
            if names_an_engine(code(line)) {
                writeln!(found, "{}:{number}: {}", source.path, line.trim()).unwrap();
            }
        }
    }
    fail_if_any("an engine is named outside of its module; go through the Engine trait", &found);
}

/// `pbft` and `tendermint` anywhere; `raft` unless it is the end of another word, as in "draft".
fn names_an_engine(code: &str) -> bool {
    let lower = code.to_ascii_lowercase();
    let raft = lower.match_indices("raft").any(|(at, _)| match code[..at].chars().next_back() {
        Some(before) if before.is_ascii_lowercase() => code[at..].starts_with('R'),
        Some(before) => !before.is_ascii_uppercase(),
        None => true,
    });
    raft || lower.contains("pbft") || lower.contains("tendermint")
}

#[test]
fn dependencies_run_one_way_and_the_core_does_no_io() {
    let mut found = String::new();
    for &(package, forbidden) in DEPENDENCIES_FORBIDDEN {
        // Dependencies of a crate's tests are not those of the crate, and those of its dependencies are.
        let tree = Command::new(env!("CARGO"))
            .args(["tree", "--locked", "--offline", "--edges", "normal", "--prefix", "none"])
            .args(["--no-default-features", "--package", &format!("conclave-{package}")])
            .current_dir(root())
            .output()
            .unwrap();
        assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
        let tree = String::from_utf8(tree.stdout).unwrap();
        let names: BTreeSet<&str> =
            tree.lines().filter_map(|line| line.split(' ').next()).collect();
        for name in forbidden.concat().into_iter().filter(|name| names.contains(name)) {
            writeln!(found, "conclave-{package}: {name}").unwrap();
        }
    }
    fail_if_any("a crate depends on what it must not know", &found);
}

/// A build without the feature would compile the dependencies a second time, so this test reads the code instead.
#[test]
fn config_uses_what_its_feature_cli_brings_only_behind_that_feature() {
    let manifest = fs::read_to_string(root().join("config/Cargo.toml")).unwrap();
    let optional = manifest.lines().filter(|line| line.contains("optional = true"));
    let mut names: Vec<String> =
        optional.map(|line| line.split(' ').next().unwrap().replace('-', "_")).collect();
    assert!(!names.is_empty(), "config has no optional dependencies");
    names.extend(["command_line", "when"].map(str::to_owned));
    let mut found = String::new();
    for source in sources().iter().filter(|source| !source.is_test) {
        let Some(file) = source.path.strip_prefix("config/src/") else { continue };
        if ["program/command_line.rs", "program/when.rs"].contains(&file) {
            continue;
        }
        for (number, line) in source.lines() {
            let mut paths =
                code(line).split(|c| !is_word(c) && c != ':').filter(|path| path.contains("::"));
            if paths.any(|path| starts_with_any(path, &names)) {
                writeln!(found, "{}:{number}: {}", source.path, line.trim()).unwrap();
            }
        }
    }
    fail_if_any("a library would not compile without the feature `cli`", &found);
}

/// Whether a path begins with one of these crates or top-level modules.
fn starts_with_any(path: &str, names: &[String]) -> bool {
    let first =
        path.split("::").find(|part| !["", "crate", "super", "conclave_config"].contains(part));
    names.iter().any(|name| Some(name.as_str()) == first)
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[test]
fn every_package_takes_part_in_the_workspaces_lints() {
    let mut found = String::new();
    let workspace = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let members = workspace.lines().find(|line| line.starts_with("members = ")).unwrap();
    // These need `unsafe`, which the workspace forbids.
    let exempt = ["application/guest", "system", "verifier/rust/page"];
    for package in members.split('"').skip(1).step_by(2).filter(|it| !exempt.contains(it)) {
        let manifest = fs::read_to_string(root().join(package).join("Cargo.toml")).unwrap();
        if !manifest.contains("[lints]\nworkspace = true") {
            writeln!(found, "{package}/Cargo.toml: [lints] workspace = true is missing").unwrap();
        }
    }
    fail_if_any("the lints are the workspace's", &found);
}

/// Such code would not compile for Windows, or would do something else there.
#[test]
fn the_command_line_and_the_libraries_reach_the_system_through_one_crate() {
    let exempt = ["system", "node", "sim", "tests", "benches", "client/src/cli/coordination/job"];
    let interfaces =
        ["std::os::", "rustix::", "libc::", "::unix::", "::windows::", "var(\"HOME\")"];
    let mut found = String::new();
    for source in sources().iter().filter(|it| !it.is_test) {
        let is_bound = !exempt.iter().any(|it| is_in(&source.path, it));
        for (number, line) in source.lines() {
            if is_bound && interfaces.iter().any(|it| code(line).contains(it)) {
                writeln!(found, "{}:{number}: {}", source.path, line.trim()).unwrap();
            }
        }
    }
    fail_if_any("what differs between systems belongs into conclave-system", &found);
}

#[test]
fn only_the_wire_module_knows_the_encoder() {
    let mut found = String::new();
    for source in sources() {
        // In two pieces, so that this line is no violation.
        let encoder = concat!("bincode", "::");
        for (number, line) in source.text.lines().enumerate() {
            let allowed = source.path == "consensus/protocol/src/wire.rs" || source.is_test;
            if !allowed && code(line).contains(encoder) {
                writeln!(found, "{}:{}: {}", source.path, number + 1, line.trim()).unwrap();
            }
        }
    }
    fail_if_any("encode and decode through conclave_protocol::wire", &found);
}

#[test]
fn no_test_is_ignored_and_no_code_is_marked_as_unfinished() {
    // In two pieces each, so that this list is no violation.
    let forbidden = [
        (concat!("#[ign", "ore"), "a test that does not run proves nothing"),
        (concat!("to", "do!("), "finish it or take it out"),
        (concat!("unimple", "mented!("), "finish it or take it out"),
        (concat!("d", "bg!("), "log it or take it out"),
        (concat!("FIX", "ME"), "fix it"),
        (concat!("XX", "X"), "fix it"),
    ];
    let mut found = String::new();
    for source in sources() {
        for (number, line) in source.text.lines().enumerate() {
            for (word, why) in forbidden {
                if line.contains(word) {
                    writeln!(found, "{}:{}: {word}: {why}", source.path, number + 1).unwrap();
                }
            }
        }
    }
    fail_if_any("something is left half done", &found);
}

#[test]
fn the_helpers_of_the_rules_recognise_good_and_bad_code() {
    for named in [
        "use crate::pbft::Engine;",
        "PbftEngine::new()",
        "Raft",
        "let raft = 1;",
        "\"raft\"",
        "MyRaft",
    ] {
        assert!(names_an_engine(named), "{named}");
    }
    for other in ["let draft = 1;", "craft()", "let Draft = 2;"] {
        assert!(!names_an_engine(other), "{other}");
    }
    let text = "fn a() {}\n#[cfg(test)]\npub(crate) mod fixture;\n#[cfg(test)]\nmod tests {\n    fn b() {}\n}\n";
    let source = Source::new("node/src/x.rs".to_owned(), text.to_owned());
    assert_eq!(source.test_modules(), ["node/src/x/fixture"]);
    let root = Source::new("node/src/lib.rs".to_owned(), text.to_owned());
    assert_eq!(root.test_modules(), ["node/src/fixture"]);
    assert_eq!(source.lines().take(1).collect::<Vec<_>>(), [(1, "fn a() {}")]);
    assert_eq!(source.lines().count(), 3);
    let names = ["cli", "open"].map(str::to_owned);
    assert!(starts_with_any("crate::cli::run", &names) && starts_with_any("open::that", &names));
    assert!(!starts_with_any("File::open", &names) && !starts_with_any("crate::client::", &names));
    assert!(is_in("config/src/lib.rs", "config") && !is_in("configs/lib.rs", "config"));
}
