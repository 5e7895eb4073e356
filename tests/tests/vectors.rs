//! The test vectors of receipts, which `tests/vectors/make` has written.

use conclave_consensus::clients::receipt::{AnyReceipt, Receipt};
use conclave_tests::{binaries, command};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/vectors");

fn read(file: &str) -> String {
    fs::read_to_string(format!("{FOLDER}/{file}")).expect("a vector")
}

fn verdicts() -> BTreeMap<String, Value> {
    serde_json::from_str(&read("expected.json")).expect("an object")
}

fn valid() -> impl Iterator<Item = String> {
    verdicts().into_keys().filter(|file| file.starts_with("valid/"))
}

#[test]
fn each_vector_gets_its_verdict_and_the_valid_ones_pin_each_other() {
    let pins = Vec::from_iter(valid().map(|file| format!("--pin={FOLDER}/{file}")));
    for (file, expected) in verdicts() {
        let (path, genesis) = (format!("{FOLDER}/{file}"), format!("{FOLDER}/genesis.toml"));
        let verify = ["receipt", "verify", &path, "--genesis", &genesis, "-w", "json"];
        let words = verify.into_iter().chain(pins.iter().map(String::as_str));
        let outcome = command::run(&binaries::conclave(), words);
        if file.starts_with("valid/") {
            assert_eq!(outcome.succeeds().json(), expected, "{file}");
        } else {
            let refused = outcome.exits(1).says(&[expected["reason"].as_str().expect("a reason")]);
            assert_eq!(refused.stderr.lines().count(), 1, "{file}");
        }
    }
}

#[test]
fn no_digit_of_a_receipt_can_be_changed_and_no_field_added() {
    let genesis = conclave_config::genesis::load(format!("{FOLDER}/genesis.toml")).expect("valid");
    let holds =
        |text: &str| AnyReceipt::from_json(text).and_then(|it| it.verify(&genesis, &[])).is_ok();
    for file in valid() {
        let text = read(&file);
        assert_eq!(AnyReceipt::from_json(&text).expect("valid").to_json(), text, "{file}");
        for (at, digit) in text.match_indices(|it: char| it.is_ascii_digit()).step_by(13) {
            let changed = [&text[..at], if digit == "1" { "2" } else { "1" }, &text[at + 1..]];
            assert!(!holds(&changed.concat()), "{file}, byte {at}");
        }
        for (at, _) in text.match_indices("{\n") {
            let added = [&text[..=at], "\"note\": 1,", &text[at + 1..]];
            assert!(!holds(&added.concat()), "{file}, byte {at}");
        }
    }
}

#[test]
fn a_program_that_knows_only_attestations_reads_the_receipt_of_a_write() {
    let genesis = conclave_config::genesis::load(format!("{FOLDER}/genesis.toml")).expect("valid");
    let receipt = Receipt::from_json(&read("valid/attested.json")).expect("it has attestations");
    assert!(receipt.verify(&genesis, &[]).is_ok());
    assert!(Receipt::from_json(&read("valid/anchor.json")).is_err());
}
