//! No file or folder takes part in a circle of imports with the files and folders beside it.
//!
//! A folder counts as one: it imports whatever any of its files imports. A name that is re-exported counts for the
//! module that defines it. Tests are left out, and so are calls of methods, which name no module.

use super::{Source, code, fail_if_any, is_word, sources};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// The names along a path, from the package on: `["node", "src", "runtime", "Shared"]`.
type Path = Vec<String>;

#[test]
fn no_file_or_folder_imports_a_sibling_that_imports_it() {
    let mut found = String::new();
    for ((folder, members), imports) in circles(&sources()) {
        writeln!(
            found,
            "{folder}: {members}
{imports}"
        )
        .unwrap();
    }
    fail_if_any("these import each other in a circle; move what they share below them", &found);
}

/// The circles, by their place and members, each with an import for each of its edges.
fn circles(sources: &[Source]) -> BTreeMap<(String, String), String> {
    let modules = Modules::of(sources);
    let mut edges: BTreeMap<&[String], BTreeMap<&[String], String>> = BTreeMap::new();
    for (module, paths) in &modules.paths {
        for path in paths {
            let target = modules.defining(path);
            let shared = module.iter().zip(target).take_while(|(one, other)| one == other).count();
            // A module and the modules inside it may use each other.
            if shared < module.len().min(target.len()) {
                let import = format!("    {} uses {}\n", module.join("/"), path[2..].join("::"));
                edges.entry(&module[..=shared]).or_default().insert(&target[..=shared], import);
            }
        }
    }
    let reached = |from| {
        let (mut reached, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(from) = next.pop() {
            let targets = edges.get(from).into_iter().flat_map(BTreeMap::keys).copied();
            next.extend(targets.filter(|target| reached.insert(*target)));
        }
        reached
    };
    let mut circles = BTreeMap::new();
    for start in edges.keys() {
        let mut members = reached(start);
        members.retain(|member| reached(member).contains(start));
        if !members.is_empty() {
            let depth = start.len() - 1;
            let names: Vec<&str> = members.iter().map(|member| member[depth].as_str()).collect();
            let imports = members.iter().flat_map(|member| &edges[member]);
            let imports =
                imports.filter(|(to, _)| members.contains(*to)).map(|(_, it)| it.as_str());
            circles.insert((start[..depth].join("/"), names.join(" ")), imports.collect());
        }
    }
    circles
}

/// The modules of the workspace's libraries.
#[derive(Default)]
struct Modules {
    /// The paths into its own crate that each module names.
    paths: BTreeMap<Path, Vec<Path>>,
    /// For each name that a module imports, the path from which it does.
    imported: BTreeMap<Path, Path>,
}

impl Modules {
    fn of(sources: &[Source]) -> Self {
        let texts: BTreeMap<Path, String> = sources.iter().filter_map(module_and_code).collect();
        let mut modules = Self::default();
        for (module, text) in &texts {
            let mut paths = Vec::new();
            for (path, is_import) in paths_in(text) {
                let path = absolute(module, &path);
                // A path into another crate begins with a name that is not a module here.
                if path.starts_with(module)
                    && !path.get(..=module.len()).is_some_and(|it| texts.contains_key(it))
                {
                    continue;
                }
                if is_import {
                    let name = [module, &path[path.len() - 1..]].concat();
                    modules.imported.insert(name, path.clone());
                }
                paths.push(path);
            }
            modules.paths.insert(module.clone(), paths);
        }
        modules
    }

    /// The module that defines what a path names.
    fn defining(&self, path: &[String]) -> &[String] {
        let mut beginnings = (2..=path.len()).rev().map(|length| &path[..length]);
        let (module, _) = beginnings.find_map(|it| self.paths.get_key_value(it)).unwrap();
        match path.get(..=module.len()).and_then(|name| self.imported.get(name)) {
            Some(origin) => self.defining(origin),
            None => module,
        }
    }
}

/// The module that a file of a library holds, and its code without comments and tests.
fn module_and_code(source: &Source) -> Option<(Path, String)> {
    let (package, file) = source.path.split_once("/src/")?;
    let stem = format!("/{}", file.trim_end_matches(".rs"));
    let names = stem.trim_end_matches("/mod").trim_end_matches("/lib").split('/').skip(1);
    let module: Path = [package, "src"].into_iter().chain(names).map(str::to_owned).collect();
    let is_program = module.get(2).is_some_and(|name| name == "bin" || name == "main");
    let text = source.lines().map(|(_, line)| code(line)).collect::<Vec<_>>().join(" ");
    (!is_program && !source.is_test).then_some((module, text))
}

/// The paths that code imports or that begin with `crate` or `super`, each with whether it is imported.
fn paths_in(code: &str) -> Vec<(String, bool)> {
    let mut paths = Vec::new();
    for statement in code.split(';') {
        let is_import = statement.split_whitespace().any(|word| word == "use");
        let mut words = statement.split_inclusive(|c| !is_word(c) && c != ':');
        // An import's lists nest, and each has the beginning that stands before its brace.
        let mut beginnings = vec![String::new()];
        if is_import {
            words.find(|word| word.trim() == "use");
        }
        for word in words {
            let name = word.trim_end_matches(|c| !is_word(c) && c != ':');
            let path = format!("{}{name}", beginnings.last().map_or("", String::as_str));
            if is_import && word.ends_with('{') {
                beginnings.push(path);
                continue;
            }
            if is_import && !name.is_empty()
                || name.starts_with("crate::")
                || name.starts_with("super::")
            {
                paths.push((path, is_import));
            }
            if is_import && word.ends_with('}') {
                beginnings.pop();
            }
        }
    }
    paths
}

/// The whole path that `module` means.
fn absolute(module: &[String], path: &str) -> Path {
    let mut whole = module.to_vec();
    for name in path.split("::") {
        match name {
            "crate" => whole.truncate(2),
            "super" => whole.truncate((whole.len() - 1).max(2)),
            "self" | "" => {}
            _ => whole.push(name.to_owned()),
        }
    }
    whole
}

#[test]
fn a_circle_is_found_however_its_import_is_written() {
    let has_circle = |import: &str| {
        let files = [
            ("lib", "pub use file::Thing;"),
            ("file", "use crate::folder::inner::Other;"),
            ("folder/mod", ""),
            ("folder/inner", import),
        ];
        let source =
            |(path, text): (&str, &str)| Source::new(format!("a/src/{path}.rs"), text.to_owned());
        !circles(&files.map(source)).is_empty()
    };
    for import in [
        "use crate::file::Thing;",
        "use crate::Thing;",
        "use super::super::file::*;",
        "pub(crate) use crate::{\n    folder::{self, inner},\n    file::Thing as Name,\n};",
        "fn f() { crate::file::run() }",
    ] {
        assert!(has_circle(import), "{import}");
    }
    for other in ["use super::Parent;", "use std::{file, folder};", "// crate::file::Thing"] {
        assert!(!has_circle(other), "{other}");
    }
}
