//! Everything that attackers "cannot" do is attacked by a test or by the simulator.

use super::links::{files, root};
use super::{code_spans, page, rows, sections};
use std::fs;

const CLAIMS: &str = "internals/security-tests.md";

#[test]
fn all_that_the_tables_deny_to_attackers_is_listed_with_its_tests() {
    let (security, claims) = (page("operate/security.md"), page(CLAIMS));
    let listed: Vec<&str> =
        sections(&claims).flat_map(|(_, text)| rows(text)).map(|row| row[0]).collect();
    let tables = sections(&security).filter(|(_, text)| text.contains(" cannot |\n|---"));
    let mut denied: Vec<&str> = tables.flat_map(|(_, text)| rows(text)).map(|row| row[1]).collect();
    assert!(denied.len() > 12, "only {} claims were found", denied.len());
    denied.retain(|claim| !listed.iter().any(|words| claim.contains(words)));
    assert!(denied.is_empty(), "{CLAIMS} quotes no part of {denied:#?}");
}

#[test]
fn the_tests_and_attackers_of_each_security_claim_exist() {
    let read = |file: &str| fs::read_to_string(root().join(file)).expect("a source file");
    let sources: Vec<String> =
        files().iter().filter(|it| it.ends_with(".rs")).map(|it| read(it)).collect();
    let tests: Vec<&str> = sources.iter().flat_map(|source| test_names(source)).collect();
    // A test of the simulator compares the catalogue with the attackers.
    let (catalogue, claims) = (read("sim/src/adversary/catalogue.rs"), page(CLAIMS));
    let mut unknown = Vec::new();
    for row in sections(&claims).flat_map(|(_, text)| rows(text)) {
        let [claim, named, attackers] = row[..] else { panic!("{row:?} needs three cells") };
        assert!(
            code_spans(named).chain(code_spans(attackers)).count() > 0,
            "nothing attacks: {claim}"
        );
        unknown.extend(
            code_spans(named).filter(|name| !tests.iter().any(|test| test.starts_with(name))),
        );
        unknown.extend(
            code_spans(attackers).filter(|name| !catalogue.contains(&format!("\"{name}\""))),
        );
    }
    assert!(unknown.is_empty(), "{CLAIMS} names {unknown:#?}, which do not exist");
}

fn test_names(source: &str) -> impl Iterator<Item = &str> {
    let tests =
        ["#[test]", "#[tokio::test"].into_iter().flat_map(|mark| source.split(mark).skip(1));
    tests.filter_map(|rest| rest.split_once("fn ")?.1.split('(').next())
}
