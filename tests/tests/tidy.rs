//! Rules that no compiler checks: which code may depend on which, and that nothing is left half done.
//!
//! Each rule collects all its violations before it fails, one line each, as `path:line: what is wrong`.
#![allow(clippy::unwrap_used, reason = "a test that cannot read the tree fails")]

#[path = "tidy/circles.rs"]
mod circles;
#[path = "tidy/mistakes.rs"]
mod mistakes;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Paths in which the engines may be called by name. All other code uses the trait `Engine`.
const ENGINE_NAMES_ALLOWED: [&str; 14] = [
    "consensus/engines/src/pbft",
    "consensus/engines/src/raft",
    "consensus/engines/src/tendermint",
    // States which faults each protocol tolerates.
    "consensus/protocol/src/quorum.rs",
    // These declare the modules.
    "consensus/src/lib.rs",
    "consensus/src/agreement/mod.rs",
    "config",
    // Spells the fields of etcd, some of which are named after its own Raft.
    "etcd/src/json/responses.rs",
    // The one match on the engine.
    "node/src/program.rs",
    // Replicas that lie, each around an engine that does not.
    "node/src/traitor",
    "node/src/bin/conclave-traitor.rs",
    "sim",
    "tests",
    "benches",
];

/// Crates that do IO, know the time or are another layer, by the crate that must not depend on them.
const DEPENDENCIES_FORBIDDEN: [(&str, &[&str]); 8] = [
    ("application", &["conclave-crypto", "conclave-consensus", "tokio"]),
    (
        "crypto",
        &[
            "conclave-consensus",
            "conclave-config",
            "conclave-node",
            "conclave-client-lib",
            "tokio",
            "rocksdb",
        ],
    ),
    (
        "consensus",
        &[
            "conclave-config",
            "conclave-node",
            "conclave-client-lib",
            "tokio",
            "quinn",
            "quinn-proto",
            "rocksdb",
            "rustls",
            "socket2",
            "tracing-subscriber",
        ],
    ),
    ("config", &["conclave-node", "conclave-client-lib", "tokio", "quinn", "rocksdb"]),
    ("http", &["conclave-consensus", "conclave-etcd"]),
    ("etcd", &["conclave-node", "conclave-client-lib", "rocksdb"]),
    ("client", &["conclave-node", "rocksdb", "tikv-jemallocator"]),
    ("sim", &["conclave-node", "conclave-client-lib", "tokio", "rocksdb"]),
];

/// Modules whose files import each other one way, and how code of the same crate names them beside `super`.
const LAYERED: [(&str, &str); 17] = [
    ("client-lib/src", "crate::"),
    ("client-lib/src/driver", "crate::driver::"),
    ("client/records/src", "crate::"),
    ("client/src/cli/import", "crate::cli::import::"),
    ("config/src", "crate::"),
    ("consensus/engines/src/byzantine", "crate::agreement::byzantine::"),
    ("consensus/engines/src/pbft", "crate::agreement::pbft::"),
    ("consensus/engines/src/raft", "crate::agreement::raft::"),
    ("consensus/engines/src/tendermint", "crate::agreement::tendermint::"),
    ("consensus/ledger/src/staging", "crate::execution::staging::"),
    ("consensus/src/host", "crate::host::"),
    ("consensus/ledger/src/state_sync", "crate::state_sync::"),
    ("crypto/src", "crate::"),
    ("crypto/src/quic", "crate::quic::"),
    ("etcd/src", "crate::"),
    ("http/src", "crate::"),
    ("node/src/runtime", "crate::runtime::"),
];

/// The folders of `consensus/src`. Each imports only from those before it.
const CORE_FOLDERS: [&str; 6] =
    ["common", "agreement", "execution", "state_sync", "clients", "host"];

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
            lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]").filter_map(|pair| {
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
        "module",
        "system",
        "crypto",
        "consensus",
        "config",
        "archive",
        "verdict",
        "http",
        "etcd",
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
    for (package, forbidden) in DEPENDENCIES_FORBIDDEN {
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
        for name in forbidden.iter().filter(|name| names.contains(*name)) {
            writeln!(found, "{package}/Cargo.toml: {name}").unwrap();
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

#[test]
fn the_folders_of_the_core_import_each_other_one_way() {
    let mut found = String::new();
    for source in sources().iter().filter(|source| !source.is_test) {
        let Some(path) = source.path.strip_prefix("consensus/src/") else { continue };
        let Some(rank) = CORE_FOLDERS.iter().position(|folder| is_in(path, folder)) else {
            if path != "lib.rs" {
                writeln!(found, "{}: is in none of the folders", source.path).unwrap();
            }
            continue;
        };
        // A file reaches the crate's root by its name, or by one `super` for each module around it.
        let upwards = "super::".repeat(path.trim_end_matches("/mod.rs").split('/').count());
        for (number, line) in source.lines() {
            let names = ["crate::", &upwards].map(|root| names_after(code(line), root)).concat();
            if names.iter().any(|name| CORE_FOLDERS[rank + 1..].contains(name)) {
                writeln!(found, "{}:{number}: {}", source.path, line.trim()).unwrap();
            }
        }
    }
    fail_if_any(&format!("a folder imports from a later one of {CORE_FOLDERS:?}"), &found);
}

#[test]
fn the_workspace_imports_from_the_core_by_real_paths() {
    let mut found = String::new();
    for source in sources() {
        let is_core = is_in(&source.path, "consensus/src");
        let root = if is_core { "crate::" } else { concat!("conclave_consensus", "::") };
        // Tests and the links in documentation count too.
        for (number, line) in (1..).zip(source.text.lines()) {
            if names_after(line, root).iter().any(|name| !CORE_FOLDERS.contains(name)) {
                writeln!(found, "{}:{number}: {}", source.path, line.trim()).unwrap();
            }
        }
    }
    fail_if_any(
        "a path into the core begins with its folder; flat names are for outsiders",
        &found,
    );
}

/// The name after each path's beginning `root` in a line. It is empty where a list or a glob follows.
fn names_after<'a>(line: &'a str, root: &str) -> Vec<&'a str> {
    let starts = line.match_indices(root).filter(|(at, _)| !line[..*at].ends_with(is_word));
    starts.filter_map(|(at, _)| line[at + root.len()..].split(|c| !is_word(c)).next()).collect()
}

#[test]
fn files_of_a_module_import_each_other_one_way() {
    let sources = sources();
    let mut found = String::new();
    for (module, path) in LAYERED {
        let files = parts_of(module, &sources);
        assert!(files.len() > 1, "{module} was not found");
        let mut imports: BTreeMap<&str, BTreeSet<&str>> = files
            .iter()
            .map(|(name, code)| {
                let others = files.keys().filter(|other| *other != name);
                (*name, others.copied().filter(|other| is_imported(code, path, other)).collect())
            })
            .collect();
        // A file that imports nothing of what is left is in no circle.
        while let Some(last) = imports.iter().find(|(_, of)| of.is_empty()).map(|(name, _)| *name) {
            imports.remove(last);
            imports.values_mut().for_each(|of| {
                of.remove(last);
            });
        }
        for (name, of) in imports {
            writeln!(found, "{module}/{name}.rs imports {of:?}").unwrap();
        }
    }
    fail_if_any("these files import each other in a circle, or import such files", &found);
}

/// The code of each file of a module. A folder counts as one file, so that a circle through it is found too.
fn parts_of<'a>(module: &str, sources: &'a [Source]) -> BTreeMap<&'a str, String> {
    let mut parts: BTreeMap<&str, String> = BTreeMap::new();
    for source in sources.iter().filter(|source| !source.is_test && is_in(&source.path, module)) {
        let name = source.path[module.len() + 1..].trim_end_matches(".rs");
        let text: String = source.lines().map(|(_, line)| code(line)).collect();
        match name.split_once('/') {
            // Inside a folder, `super` names the folder's own files.
            Some((folder, _)) => {
                parts.entry(folder).or_default().push_str(&text.replace("super::", ""))
            }
            None if ["mod", "lib"].contains(&name) => {}
            None => parts.entry(name).or_default().push_str(&text),
        }
    }
    parts
}

/// Whether code names a sibling file: by `super` or by the path of their module, alone or in a list.
fn is_imported(code: &str, path: &str, sibling: &str) -> bool {
    ["super::", path].into_iter().any(|start| {
        code.match_indices(start).any(|(at, _)| {
            let rest = &code[at + start.len()..];
            let list = rest.strip_prefix('{').map(|list| list.split(';').next().unwrap_or(list));
            let mut names = list.map_or(vec![rest], |list| list.split([',', '{', ' ']).collect());
            names.retain(|name| {
                name.strip_prefix(sibling).is_some_and(|end| !end.starts_with(is_word))
            });
            !names.is_empty()
        })
    })
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[test]
fn every_package_takes_part_in_the_workspaces_lints() {
    let mut found = String::new();
    for package in [
        "application",
        "crypto",
        "consensus",
        "config",
        "archive",
        "verdict",
        "http",
        "etcd",
        "node",
        "client-lib",
        "client",
        "tests",
        "benches",
    ] {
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
    fail_if_any("encode and decode through conclave_consensus::common::wire", &found);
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
    let paths = "crate::host::A(my_crate::b, crate::wire, crate::{c})";
    assert_eq!(names_after(paths, "crate::"), ["host", "wire", ""]);
    assert!(is_in("config/src/lib.rs", "config") && !is_in("configs/lib.rs", "config"));
    for line in [
        "use super::cells::Cell;",
        "use super::{inbox::Inbox, cells::{A, B}};",
        "crate::x::cells::run()",
    ] {
        assert!(is_imported(line, "crate::x::", "cells"), "{line}");
    }
    for line in [
        "use super::cells_of_a_page::Page;",
        "use super::{Inbox}; cells::run()",
        "crate::cells::run()",
    ] {
        assert!(!is_imported(line, "crate::x::", "cells"), "{line}");
    }
}
