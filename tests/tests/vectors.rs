//! The test vectors of receipts, disclosures, tokens and signatures, which the `make` scripts in `tests/vectors` have written.
//! The Python package in `verifier/` is tested with the same files.

use conclave_crypto::strict::{SignatureClaim, verify_each};
use conclave_crypto::{PublicKey, Signature, VerifyingKey};
use conclave_protocol::receipt::{AnyReceipt, Receipt};
use conclave_tests::{binaries, command};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/vectors");

fn read(file: &str) -> String {
    fs::read_to_string(format!("{FOLDER}/{file}")).expect("a vector")
}

fn verdicts(file: &str) -> BTreeMap<String, Value> {
    serde_json::from_str(&read(file)).expect("an object")
}

fn valid() -> impl Iterator<Item = String> {
    verdicts("expected.json").into_keys().filter(|file| file.starts_with("valid/"))
}

#[test]
fn each_vector_gets_its_verdict_and_the_valid_ones_pin_each_other() {
    let pins = Vec::from_iter(valid().map(|file| format!("--pin={FOLDER}/{file}")));
    for (file, expected) in verdicts("expected.json") {
        let (path, genesis) = (format!("{FOLDER}/{file}"), format!("{FOLDER}/genesis.toml"));
        let verify = ["receipt", "verify", &path, "--genesis", &genesis, "-w", "json"];
        let words = verify.into_iter().chain(pins.iter().map(String::as_str));
        let outcome = command::run(&binaries::conclave(), words);
        if file.starts_with("valid/") {
            // The file has the fields of release 0.5, and `accounts.json` the vectors of accounts.
            let mut facts = outcome.succeeds().json();
            assert!(facts.as_object_mut().and_then(|it| it.remove("verdict")).is_some(), "{file}");
            let account = facts.as_object_mut().and_then(|it| it.remove("account"));
            assert_eq!(account.is_some(), expected.get("client").is_some(), "{file}");
            for signer in facts["attested_by"].as_array_mut().expect("a list") {
                let signer = signer.as_object_mut().expect("an object");
                assert!(signer.remove("key").and(signer.remove("in_genesis")).is_some(), "{file}");
            }
            assert_eq!(facts, expected, "{file}");
        } else {
            let refused = outcome.exits(1).says(&[expected["reason"].as_str().expect("a reason")]);
            assert_one_sentence(&refused.stderr);
        }
    }
}

/// With `-w json` the sentence is followed by itself as JSON, and by nothing else.
#[track_caller]
fn assert_one_sentence(stderr: &str) {
    let (sentence, json) = stderr.split_once('\n').expect("two lines");
    let json: serde_json::Value = json.parse().expect(stderr);
    assert_eq!(sentence.strip_prefix("error: "), Some(json["message"].as_str().expect("a text")));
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

#[test]
fn each_token_gets_its_verdict() {
    for (arguments, expected) in verdicts("tokens/expected.json") {
        let line = format!("token verify {arguments} --genesis genesis.toml -w json");
        let words = line.split(' ').map(|word| {
            if word.contains('.') { format!("{FOLDER}/tokens/{word}") } else { word.to_owned() }
        });
        let outcome = command::run(&binaries::conclave(), words);
        if let Some(reason) = expected["reason"].as_str() {
            assert_one_sentence(&outcome.exits(1).says(&[reason]).stderr);
        } else {
            assert_eq!(outcome.succeeds().json(), expected, "{arguments}");
        }
    }
}

#[test]
fn each_disclosure_gets_its_verdict() {
    for (file, expected) in verdicts("disclosures/expected.json") {
        let [path, genesis] =
            [&file, "genesis.toml"].map(|it| format!("{FOLDER}/disclosures/{it}"));
        let words = ["receipt", "verify", &path, "--genesis", &genesis, "-w", "json"];
        let outcome = command::run(&binaries::conclave(), words);
        if let Some(reason) = expected["reason"].as_str() {
            assert_one_sentence(&outcome.exits(1).says(&[reason]).stderr);
        } else {
            assert_eq!(outcome.succeeds().json()["disclosed"], expected["disclosed"], "{file}");
        }
    }
}

#[test]
fn each_signature_gets_its_verdict_alone_and_in_a_batch() {
    for (name, case) in verdicts("signatures/expected.json") {
        let text = |field: &str| case[field].as_str().expect("a text").to_owned();
        let is_valid = case["valid"].as_bool().expect("a boolean");
        let key: PublicKey = text("key").parse().expect("32 bytes");
        let signature: Signature = text("signature").parse().expect("64 bytes");
        let message = text("message");
        let Ok(key) = VerifyingKey::try_from(&key) else {
            assert!(!is_valid, "{name}");
            continue;
        };
        assert_eq!(key.verify(message.as_bytes(), &signature).is_ok(), is_valid, "{name}");
        // The batch is long enough for the key to get a table of its multiples.
        let claim = SignatureClaim { key, message: [message.as_bytes(), &[]], signature };
        assert_eq!(verify_each(&[claim; 64]), [is_valid; 64], "{name}");
    }
}

/// Replica 1 has attested the call's block, and has signed neither file's checkpoint.
#[test]
fn an_attestation_meets_a_demand_for_a_result_but_not_for_a_row_or_a_value() {
    let genesis = format!("{FOLDER}/genesis.toml");
    let members = conclave_config::genesis::load(&genesis).expect("valid").membership.members;
    let verify = |file: &str, replica: usize| {
        let (path, key) = (format!("{FOLDER}/valid/{file}"), members[replica].key.to_string());
        let words =
            ["receipt", "verify", &path, "--genesis", &genesis, "--signed-by", &key, "-w", "json"];
        command::run(&binaries::conclave(), words)
    };
    let has_row =
        |replica| !verify("first-call.json", replica).succeeds().json()["application"].is_null();
    assert_eq!([1, 2].map(has_row), [false, true]);
    verify("value.json", 1).exits(1).says(&["not signed by"]);
    verify("value.json", 2).succeeds();
}
