//! Tests of what `conclave receipt verify` tells the reader of a receipt.

use crate::command::{json, run, stderr};
use crate::sequencer::{Mode, Sequencer};

use conclave_config::home::client_config::ClientHome;
use std::process::Output;

/// Runs a command, and returns the path of its receipt.
fn receipt(cluster: &Sequencer, name: &str, arguments: &[&str]) -> String {
    let path = cluster.testnet.clients[0].join(name).to_string_lossy().into_owned();
    run(cluster, &[arguments, &["--receipt", &path]].concat());
    path
}

fn verify(cluster: &Sequencer, arguments: &[&str]) -> Output {
    let genesis = cluster.testnet.genesis_path.to_string_lossy();
    run(cluster, &[&["receipt", "verify", "--genesis", &genesis], arguments].concat())
}

#[test]
fn a_verified_receipt_shows_who_wrote_which_value_under_which_condition() {
    let cluster = Sequencer::start([Mode::Correct; 4]);
    let home = ClientHome::load(&cluster.testnet.clients[0]).expect("testnet wrote the home");
    let organization = home.entry.expect("the genesis lists the client").organization;
    let put = receipt(&cluster, "put.json", &["put", "ship/7", "in Rotterdam"]);
    let table = String::from_utf8_lossy(&verify(&cluster, &[&put]).stdout).into_owned();
    assert!(table.contains(r#"Put {key: "ship/7", value: "in Rotterdam"}"#), "{table}");
    assert!(table.contains(&format!("\norganization  {organization}\n")), "{table}");
    let proven = json(&verify(&cluster, &[&put, "-w", "json"]));
    assert_eq!(proven["organization"], *organization);
    assert_eq!(proven["results"][0]["result"]["value"], "in Rotterdam");

    let failed = receipt(&cluster, "cas.json", &["cas", "ship/7", "at sea", "sunk"]);
    let table = String::from_utf8_lossy(&verify(&cluster, &[&failed]).stdout).into_owned();
    let (before, _) = table.split_once("sunk").expect("the branch that did not run");
    assert!(before.contains(r#"Value "at sea""#), "{table}");
    assert!(
        before.contains("Not all compares held, so `otherwise` ran, and `then` did not."),
        "{table}"
    );
}

#[test]
fn receipts_of_one_cluster_pin_each_other_and_a_damaged_pin_is_refused() {
    let cluster = Sequencer::start([Mode::Correct; 4]);
    let first = receipt(&cluster, "first.json", &["put", "k", "1"]);
    let second = receipt(&cluster, "second.json", &["put", "k", "2"]);
    for (receipt, pin) in [(&first, &second), (&second, &first), (&first, &first)] {
        let output = verify(&cluster, &[receipt, "--pin", pin]);
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    }
    let text = std::fs::read(&second).expect("put wrote the receipt");
    let mut damaged: serde_json::Value = serde_json::from_slice(&text).expect("a receipt is JSON");
    damaged["block"]["height"] = 999.into();
    std::fs::write(&second, damaged.to_string()).expect("a scratch directory");
    let output = verify(&cluster, &[&first, "--pin", &second]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("second.json proves nothing"), "{}", stderr(&output));
}
