//! The manual, checked against the programs: its references are complete and true, and its procedures work.

mod backups;
mod commands;
mod configuration;
mod coordination;
mod first_month;
mod links;
mod machines;
mod members;
mod past;
mod pilot;
mod sealed;
mod security;
mod tutorial;

use std::path::Path;

/// The text of a page in `docs/`.
fn page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Each heading below the title, with the text up to the next heading.
fn sections(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let parts = page.split("\n##").skip(1).filter_map(|part| part.split_once('\n'));
    parts.map(|(heading, text)| (heading.trim_start_matches(['#', ' ']), text))
}

/// The cells of each row of the first table in a text, without the header.
fn rows(text: &str) -> Vec<Vec<&str>> {
    let lines = text.lines().skip_while(|line| !line.starts_with('|'));
    let lines = lines.take_while(|line| line.starts_with('|')).skip(2);
    lines.map(|line| line.trim_matches('|').split('|').map(str::trim).collect()).collect()
}

/// The parts of a text that are between backticks.
fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}
