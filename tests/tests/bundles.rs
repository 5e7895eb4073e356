//! Concurrent callers of one client share signatures, and each of them still gets a receipt.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_tests::quic::block_on;
use conclave_tests::{Cluster, Setup, binaries, command, wait};
use serde_json::Value;
use std::fs;

/// Puts that are started together.
const PUTS: usize = 20;

/// Writes the keys `k/0` and so on through one client, whose session is open already if it `opens_first`. Returns their receipts.
fn put_together(cluster: &Cluster, opens_first: bool) -> Vec<Value> {
    block_on(async {
        let home = ClientHome::load(cluster.client_home(1)).expect("a home");
        let client = Client::connect(home).expect("a client").with_timeout(wait::DEADLINE);
        client.catch_up().await;
        if opens_first {
            client.put(b"first", b"v").await.expect("written");
        }
        // They run on the client's thread, so they gather however fast the machine is.
        let mut puts = tokio::task::JoinSet::new();
        for number in 0..PUTS {
            let client = client.clone();
            puts.spawn(async move { client.put(format!("k/{number}").as_bytes(), b"v").await });
        }
        let written = puts.join_all().await;
        client.close().await;
        let receipts = written.into_iter().filter_map(|it| it.expect("written").1.receipt());
        receipts.map(|receipt| serde_json::from_slice(&receipt).expect("JSON")).collect()
    })
}

fn verify(cluster: &Cluster, receipt: &Value) -> command::CommandOutcome {
    let (file, genesis) = (cluster.scratch("receipt"), cluster.genesis());
    fs::write(&file, receipt.to_string()).expect("a file");
    let (file, genesis) = (file.to_string_lossy(), genesis.to_string_lossy());
    cluster.conclave(0, &["receipt", "verify", &file, "--genesis", &genesis])
}

fn audit(cluster: &Cluster, lines: &str) -> command::CommandOutcome {
    let (file, genesis) = (cluster.scratch("blocks"), cluster.genesis());
    fs::write(&file, lines).expect("a file");
    let (file, genesis) = (file.to_string_lossy(), genesis.to_string_lossy());
    command::run(&binaries::conclave_node(), ["ledger", "audit", &file, "--genesis", &genesis])
}

#[test]
fn bundled_requests_have_receipts_and_pass_an_audit() {
    let mut cluster = Cluster::start();
    cluster.wait_owned();
    let receipts = put_together(&cluster, false);
    assert_eq!(receipts.len(), PUTS);
    for receipt in &receipts {
        assert_eq!(receipt["format"], "conclave receipt, version 2");
        assert_eq!(receipt["bundle"]["path"]["count"], PUTS);
        assert_eq!(receipt["signature"], receipts[0]["signature"]);
        verify(&cluster, receipt).succeeds();
    }
    let mut moved = receipts[0].clone();
    moved["bundle"]["path"] = receipts[1]["bundle"]["path"].clone();
    verify(&cluster, &moved).exits(1).says(&["signature does not verify"]);

    let fetched = cluster.conclave(0, &["receipt", "get", "k/7", "--out", "-"]).succeeds().json();
    assert!(receipts.iter().any(|receipt| receipt["bundle"] == fetched["bundle"]));
    verify(&cluster, &fetched).succeeds();

    cluster.wait_settled(cluster.height());
    cluster.stop_all();
    cluster.nodes[0].ledger("verify", &[]).succeeds();
    let lines = cluster.nodes[0].ledger("export", &[]).succeeds().stdout;
    audit(&cluster, &lines).succeeds();
    let salt = fetched["bundle"]["salt"].as_str().expect("a salt");
    let altered = audit(&cluster, &lines.replace(salt, &"0".repeat(32))).exits(1);
    assert!(altered.stdout.contains("signature does not verify"), "{}", altered.stdout);
}

#[test]
fn callers_share_a_signature_in_a_session_that_is_open() {
    let cluster = Cluster::start();
    cluster.wait_owned();
    let receipts = put_together(&cluster, true);
    let counts = Vec::from_iter(receipts.iter().map(|it| it["bundle"]["path"]["count"].as_u64()));
    assert_eq!(counts, [Some(PUTS as u64); PUTS]);
}

#[test]
fn before_the_switch_concurrent_callers_get_receipts_of_version_1() {
    let cluster = Cluster::start_with(&Setup::default().unswitched());
    let receipts = put_together(&cluster, false);
    assert_eq!(receipts.len(), PUTS);
    assert!(receipts.iter().all(|receipt| receipt["format"] == "conclave receipt, version 1"));
}

#[test]
fn a_benchmark_reports_its_mean_bundle_and_revokes_the_identities_that_it_adds() {
    let cluster = Cluster::start();
    cluster.wait_owned();
    let bench = |client, identities| {
        let load =
            ["--clients", "6", "--identities", identities, "--warm-up", "0s", "--duration", "2s"];
        cluster
            .conclave(client, &[&["bench", "--timeout", "60s", "-w", "json"][..], &load].concat())
    };
    let clients = || cluster.conclave(0, &["clients", "list", "-w", "json"]).succeeds().json();
    let before = clients();
    assert!(bench(0, "1").succeeds().json()["mean_bundle"].is_number());
    let spread = bench(0, "6").succeeds().json();
    assert_eq!((&spread["identities"], &spread["errors"]), (&6.into(), &0.into()));
    assert_eq!(spread["mean_bundle"], 1.0);
    wait::until("the identities to be revoked", || {
        Some(clients()).filter(|now| *now == before).ok_or_else(|| "more clients".to_owned())
    });
    bench(1, "6").exits(4).says(&["takes the home of an admin"]);
    bench(0, "7").exits(3).says(&["--clients 7 or more"]);
}
