//! `docs/reference/configuration.md` against the parsers of the three files.

use super::{page, rows, sections};
use conclave_config::genesis;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::node_config::NodeConfig;
use conclave_crypto::SecretKey;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

/// The values of a file as TOML, by their keys as the page writes them, such as `log.format`.
type Values = BTreeMap<String, String>;

#[test]
fn the_page_describes_every_key_of_the_genesis() {
    let key = || format!("\"{}\"", SecretKey::generate().public());
    check(
        "genesis.toml",
        &[
            ("cluster.name", "'trade'"),
            ("cluster.protocol", "'raft'"),
            ("organizations.name", "'Harbor'"),
            ("replicas.id", "0"),
            ("replicas.organization", "'Harbor'"),
            ("replicas.key", &key()),
            ("replicas.address", "'harbor.example:27100'"),
            ("replicas.client_address", "'harbor.example:27101'"),
            ("clients.key", &key()),
            ("clients.organization", "'Harbor'"),
            ("clients.role", "'writer'"),
        ],
        genesis::parse,
    );
}

#[test]
fn the_page_describes_every_key_of_a_node() {
    check("node.toml", &[("replica", "0")], NodeConfig::parse);
}

#[test]
fn every_key_of_a_node_has_a_variable_with_the_same_effect() {
    let least = Values::from([("replica".to_owned(), "0".to_owned())]);
    let parse =
        |values: &Values| NodeConfig::parse(Path::new("home/node.toml"), &toml(values)).unwrap();
    let page = page("reference/configuration.md");
    let (_, text) = sections(&page).find(|(heading, _)| *heading == "node.toml").unwrap();
    for row in rows(text) {
        let key = row[0].trim_matches('`');
        let quoted = |text: &str| (text.to_owned(), format!("'{text}'"));
        let (variable, in_file) = match key {
            "addresses" => ("1=a:1, 2=b:2".to_owned(), "{ 1 = 'a:1', 2 = 'b:2' }".to_owned()),
            "independent" => ("true".to_owned(), "true".to_owned()),
            "cluster" => quoted(&"1".repeat(64)),
            _ if key.ends_with("address") => quoted("[::1]:7"),
            _ if row[1].contains(" to ") => ("77".to_owned(), "77".to_owned()),
            _ => quoted("json"),
        };
        let name = format!("CONCLAVE_NODE_{}", key.replace('.', "_").to_uppercase());
        let environment = |asked: &str| Some(if asked == name { &variable } else { "" }.into());
        let mut values = least.clone();
        values.insert(key.to_owned(), in_file);
        let overridden = parse(&least).with_variables(Path::new("home"), environment).unwrap();
        assert_eq!(overridden, parse(&values), "{name}");
    }
}

#[test]
fn the_page_describes_every_key_of_a_client() {
    check("client.toml", &[], ClientConfig::parse);
}

/// Compares the page's table for a file with its parser. `required` is the least that the file must have.
fn check<T: PartialEq + std::fmt::Debug>(
    file: &str,
    required: &[(&str, &str)],
    parser: fn(&Path, &str) -> Result<T, conclave_config::ConfigError>,
) {
    let least: Values = required.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    let parse = |values: &Values| parser(Path::new(file), &toml(values)).map_err(|e| e.to_string());
    let with = |key: &str, value: &str| {
        let mut values = least.clone();
        values.insert(key.to_owned(), value.to_owned());
        parse(&values)
    };
    let defaults = parse(&least).expect("the required keys are enough");
    let page = page("reference/configuration.md");
    let (_, text) = sections(&page).find(|(heading, _)| *heading == file).expect("a section");

    let mut documented = BTreeSet::new();
    for row in rows(text) {
        let (key, value, default) = (row[0].trim_matches('`'), row[1], row[2]);
        documented.insert(key.to_owned());
        let mut without = least.clone();
        without.remove(key);
        assert_eq!(parse(&without).is_err(), default == "required", "is `{key}` required?");
        if default.starts_with('`') {
            let parsed = with(key, default.trim_matches('`'));
            assert_eq!(parsed.as_ref(), Ok(&defaults), "the default of `{key}` in {file}");
        }
        if let [min, "to", max, ..] = value.replace(',', "").split(' ').collect::<Vec<_>>()[..] {
            let error = with(key, "-1").expect_err("no number may be negative");
            let is_range =
                error.split([';', '\n']).any(|it| it.ends_with(&format!(" {min} to {max}")));
            assert!(is_range, "the page gives `{key}` as {value}, but the parser says: {error}");
        }
    }

    // The parser lists the keys of a table when it meets one that is unlike all of them.
    let keys_of = |table: &str| -> Vec<String> {
        let error = with(&format!("{table}zzzzzzzzzzzzzzzz"), "0").err().unwrap_or_default();
        let list = error.split_once("expected one of: ").map(|(_, list)| list.split(", "));
        list.into_iter().flatten().map(|key| format!("{table}{key}")).collect()
    };
    let mut actual = BTreeSet::new();
    for key in keys_of("") {
        let inner = keys_of(&format!("{key}."));
        actual.extend(if inner.is_empty() { vec![key] } else { inner });
    }
    assert_eq!(documented, actual, "the keys of {file} on the page (left) and in the code (right)");
}

fn toml(values: &Values) -> String {
    let mut tables: BTreeMap<&str, String> = BTreeMap::new();
    for (key, value) in values {
        let (table, key) = key.split_once('.').unwrap_or(("", key));
        writeln!(tables.entry(table).or_default(), "{key} = {value}").expect("a String");
    }
    let texts = tables.into_iter().map(|(table, lines)| match table {
        "" => lines,
        "organizations" | "replicas" | "clients" => format!("[[{table}]]\n{lines}"),
        _ => format!("[{table}]\n{lines}"),
    });
    texts.collect()
}
