//! Every reference to a page, a section or a source file leads somewhere.
//!
//! Each test collects all broken references before it fails, one line each.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The directories that refer to pages, beside those with a `Cargo.toml`. Others may hold a user's own files.
const OTHER_DIRECTORIES: [&str; 7] =
    [".ci", ".config", ".github", "docs", "examples", "ops", "verifier"];

/// Directories that tools fill.
const GENERATED: [&str; 2] = ["target", "node_modules"];

#[test]
fn every_link_of_a_page_leads_to_a_file_and_a_heading() {
    let mut broken = Vec::new();
    for (page, text) in pages() {
        let directory = Path::new(&page).parent().expect("a file is in a directory");
        for link in links(&text) {
            let target = if link.starts_with('#') {
                format!("{page}{link}")
            } else {
                directory.join(&link).display().to_string()
            };
            if !exists(&target) {
                broken.push(format!("{page}: {link}"));
            }
        }
    }
    assert!(broken.is_empty(), "these links lead nowhere:\n{}", broken.join("\n"));
}

#[test]
fn every_page_that_an_alert_a_message_or_a_comment_names_exists() {
    let (mut named, mut broken) = (0, Vec::new());
    for file in files() {
        // Pictures and released data are not text.
        let Ok(text) = fs::read_to_string(root().join(&file)) else { continue };
        for page in named_pages(&text) {
            named += 1;
            if !exists(page) {
                broken.push(format!("{file}: {page}"));
            }
        }
    }
    assert!(named > 20, "only {named} names of pages were found");
    assert!(broken.is_empty(), "these pages or sections do not exist:\n{}", broken.join("\n"));
}

#[test]
fn the_index_lists_every_page() {
    let index = links(&super::page("README.md"));
    let unlisted: Vec<String> = pages()
        .filter_map(|(page, _)| Some(page.strip_prefix("docs/")?.to_owned()))
        .filter(|page| page != "README.md" && !index.contains(page))
        .collect();
    assert!(unlisted.is_empty(), "docs/README.md lacks {unlisted:?}");
}

/// Pages abbreviate paths, as in `pbft/normal.rs`, so it is enough that some file's path contains all of one.
#[test]
fn every_source_path_on_a_page_for_developers_exists() {
    let files = files();
    let folders: BTreeSet<&str> = files.iter().flat_map(|it| it.split('/').rev().skip(1)).collect();
    let mut broken = Vec::new();
    for (page, text) in pages() {
        let is_for_developers = page == "ARCHITECTURE.md" || page.starts_with("docs/internals/");
        for span in super::code_spans(&prose(&text)) {
            let path = span.split("::").next().unwrap_or(span).trim_end_matches('/');
            let is_in_folder = path.split_once('/').is_some_and(|(it, _)| folders.contains(it));
            let is_source = path.ends_with(".rs") || (is_for_developers && is_in_folder);
            let forms = ["/", ".rs/"].map(|end| format!("/{path}{end}"));
            let is_part_of = |file| forms.iter().any(|it| format!("/{file}/").contains(it));
            if is_source && !path.contains(' ') && !files.iter().any(is_part_of) {
                broken.push(format!("{page}: {span}"));
            }
        }
    }
    assert!(broken.is_empty(), "these source files do not exist:\n{}", broken.join("\n"));
}

#[test]
fn links_and_anchors_are_read_as_a_browser_reads_them() {
    let text =
        "# A `b`, c's d-e\n```sh\n# F [g](g.md)\n```\n[h\ni](j.md#k), ![l](m.png), [n](https://o)";
    assert_eq!(anchors(text), ["a-b-cs-d-e"]);
    assert_eq!(links(text), ["j.md#k", "m.png"]);
    let text = "in docs/README.md. See `docs/README.md#start`, but not docs/images";
    assert_eq!(named_pages(text).collect::<Vec<_>>(), ["docs/README.md", "docs/README.md#start"]);
    assert!(exists("README.md#limits") && !exists("README.md#limit") && !exists("READYOU.md"));
}

pub(super) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The project's files, relative to its root.
pub(super) fn files() -> Vec<String> {
    let (mut files, mut directories) = (Vec::new(), vec![String::new()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(root().join(&directory)).expect("a directory") {
            let entry = entry.expect("an entry");
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_ours = !directory.is_empty()
                || OTHER_DIRECTORIES.contains(&&*name)
                || entry.path().join("Cargo.toml").exists();
            if !entry.path().is_dir() {
                files.push(format!("{directory}{name}"));
            } else if is_ours && !GENERATED.contains(&&*name) {
                directories.push(format!("{directory}{name}/"));
            }
        }
    }
    files.sort();
    files
}

/// Each Markdown file with its text.
fn pages() -> impl Iterator<Item = (String, String)> {
    let pages: Vec<String> = files().into_iter().filter(|file| file.ends_with(".md")).collect();
    assert!(pages.len() > 20, "only {} pages were found", pages.len());
    pages.into_iter().map(|page| {
        let text = fs::read_to_string(root().join(&page)).expect("a page");
        (page, text)
    })
}

/// Whether a path from the root names a file, and its anchor, if it has one, a heading in that file.
fn exists(target: &str) -> bool {
    match target.split_once('#') {
        None => root().join(target).exists(),
        Some((page, anchor)) => fs::read_to_string(root().join(page))
            .is_ok_and(|text| anchors(&text).iter().any(|it| it == anchor)),
    }
}

/// A page without its blocks of code.
fn prose(text: &str) -> String {
    text.split("```").step_by(2).collect()
}

/// The targets of a page's links and pictures, without those on other sites.
fn links(text: &str) -> Vec<String> {
    let prose = prose(text);
    let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://")).map(str::to_owned).collect()
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(text: &str) -> Vec<String> {
    let anchor = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.chars().filter(|it| it.is_alphanumeric() || "-_".contains(*it)).collect()
    };
    prose(text).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// The pages that any text names by their path from the root, with their anchors.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let is_in_path = |it: char| it.is_alphanumeric() || "/.#-_".contains(it);
    text.match_indices("docs/")
        .filter_map(move |(at, _)| text[at..].split(|it| !is_in_path(it)).next())
        .map(|path| path.trim_end_matches('.'))
        .filter(|path| path.contains(".md"))
}
