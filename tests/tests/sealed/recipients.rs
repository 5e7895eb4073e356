//! Changes of recipients and keys, and the mistakes that people make with them.

use conclave_client::sealing::Draft;
use conclave_client::{Client, GovernError};
use conclave_config::home::client_config::ClientHome;
use conclave_tests::{Setup, http, wait};
use serde_json::json;
use std::fs;

use super::{deals, gateway, hand_out, recipient, save, spawn, start, text};

#[test]
fn a_newcomer_reads_the_past_and_a_former_recipient_or_key_nothing_new() {
    let cluster = start(Setup::default());
    cluster.conclave(0, &["put", "deals/1", "one"]).succeeds();
    let watch = spawn(&cluster, 1, &["watch", "deals/", "--prefix", "--rev", "1"]);
    watch.prints("one");
    let (_gateway, address) = gateway(&cluster, 0);

    let first = recipient(&cluster, 2, &[]);
    cluster.owner(0, &["sealed", "add", "deals/", &first]).succeeds();
    wait::until("the doctor to miss the key", || {
        let report = cluster.conclave(2, &["doctor"]);
        if report.code == 5 && report.stdout.contains("conclave sealed key") {
            Ok(())
        } else {
            Err(report.stdout)
        }
    });
    hand_out(&cluster, 2);
    cluster.conclave(2, &["put", "deals/2", "two"]).succeeds();
    cluster.owner(0, &["sealed", "remove", "deals/", "globex"]).succeeds();
    // These are "deals/3" and "three". The gateway has run through both changes.
    let put = json!({"key": "ZGVhbHMvMw==", "value": "dGhyZWU="}).to_string();
    assert_eq!(http::post(address, "/v3/kv/put", &put).expect("a response").0, 200);
    assert_eq!(
        watch.prints("(sealed)\n"),
        "PUT\ndeals/1\none\nPUT\ndeals/2\ntwo\nPUT\ndeals/3\n(sealed)\n"
    );
    assert_eq!([1, 2].map(|it| deals(&cluster, it)), ["one two (sealed)", "one two three"]);
    cluster.conclave(1, &["put", "deals/4", "four"]).exits(3).says(&["none of theirs"]);

    cluster.owner(0, &["sealed", "add", "deals/", &recipient(&cluster, 2, &["--next"])]).succeeds();
    cluster.conclave(0, &["put", "deals/4", "four"]).succeeds();
    assert_eq!(deals(&cluster, 2), "one two three (sealed)");
    cluster
        .owner(0, &["sealed", "add", "deals/", &first])
        .exits(3)
        .says(&["has replaced this key"]);
    hand_out(&cluster, 2);
    assert_eq!(deals(&cluster, 2), "one two three four");
}

#[test]
fn a_client_that_has_tried_in_vain_reads_as_soon_as_it_is_added() {
    let cluster = start(Setup::raft());
    cluster.conclave(0, &["put", "deals/1", "one"]).succeeds();
    hand_out(&cluster, 2);
    let (_gateway, address) = gateway(&cluster, 2);
    // These are "deals/1" and "one".
    let range = json!({"key": "ZGVhbHMvMQ=="}).to_string();
    let is_read =
        || http::post(address, "/v3/kv/range", &range).expect("a response").1.contains("\"b25l\"");
    assert!(!is_read());
    cluster.conclave(2, &["get", "deals/1"]).exits(3).says(&["\"acme\" has to add it"]);
    cluster.owner(0, &["sealed", "add", "deals/", &recipient(&cluster, 2, &[])]).succeeds();
    assert_eq!(deals(&cluster, 2), "one");
    wait::until("the gateway to decrypt", || is_read().then_some(()).ok_or_else(String::new));

    // A former recipient needs no generation but the newest one and its own last one.
    cluster.owner(0, &["sealed", "remove", "deals/", "initech"]).succeeds();
    cluster.owner(0, &["sealed", "remove", "deals/", "globex"]).succeeds();
    cluster.conclave(0, &["put", "deals/2", "two"]).succeeds();
    assert_eq!([1, 2].map(|it| deals(&cluster, it)), ["one (sealed)"; 2]);
}

#[test]
fn the_doctor_names_a_prefix_that_a_replaced_key_still_reads() {
    let cluster = start(Setup::raft());
    let next = recipient(&cluster, 1, &["--next"]);
    cluster.owner(1, &["sealed", "create", "own/"]).succeeds();
    let until_it_says = |owner, words: &str| {
        wait::until(words, || {
            let report = cluster.owner(owner, &["doctor"]).stdout;
            if report.contains(words) { Ok(()) } else { Err(report) }
        });
    };
    (0..2).for_each(|owner| until_it_says(owner, "globex has replaced its key 1"));
    cluster.owner(0, &["sealed", "add", "deals/", &next]).succeeds();
    until_it_says(0, "Nothing is wrong");
}

#[test]
fn a_generation_cannot_drop_the_earlier_secrets() {
    let cluster = start(Setup::raft());
    let home = ClientHome::load(cluster.nodes[0].home.join("owner")).expect("a home");
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let (id, owner) =
            (home.cluster, Client::connect(home).expect("a client").with_timeout(wait::DEADLINE));
        owner.seals().await.expect("a reply");
        let newest = owner.generation(b"deals/").await.expect("a reply").expect("a seal");
        let denied = owner.apply_seal(&Draft::after(id, &newest, Vec::new())).await;
        assert!(matches!(denied, Err(GovernError::SealDenied(_))), "{denied:?}");
        owner.close().await;
    });
}

#[test]
fn each_mistake_gets_one_sentence_that_names_its_cause() {
    let cluster = start(Setup::raft());
    cluster.conclave(0, &["put", "open/1", "plain", "--public"]).succeeds();
    let file = recipient(&cluster, 2, &[]);
    let cut = save(&cluster, "cut", &fs::read_to_string(&file).expect("our own file")[..900]);
    let foreign = include_str!("../../vectors/disclosures/acme.recipient");
    let foreign = save(&cluster, "foreign", foreign);
    for (owner, words, code, cause) in [
        (0, &["create", "deals/"][..], 3, "sealed already"),
        (0, &["create", "deals/more/"], 4, "overlaps"),
        (0, &["create", "open/"], 4, "has keys"),
        (0, &["create", "open/", "--dry-run"], 4, "has keys"),
        (0, &["create", ""], 4, "1 to 128 bytes"),
        (0, &["create", "pay"], 3, "--force"),
        (0, &["create", "pay/*"], 3, "not a pattern"),
        (0, &["key", "--out", &text(&cluster.client_home(1))], 3, "a client of \"globex\""),
        (0, &["key", "--out", &text(&cluster.nodes[0].home)], 3, "a node"),
        (0, &["add", "deal/", &file], 3, "not a sealed prefix"),
        (0, &["add", "deals/", &cut], 3, "cut off"),
        (0, &["add", "deals/", &foreign], 3, "is of cluster"),
        (0, &["remove", "deals/", "acme"], 3, "always a recipient"),
        (0, &["remove", "deals/", "initech"], 3, "not a recipient"),
        (1, &["add", "deals/", &file], 3, "only an owner of \"acme\""),
        (1, &["accept", "deals/", &"0".repeat(64)], 3, "another fingerprint"),
    ] {
        let refused = cluster.owner(owner, &[&["sealed"], words].concat());
        assert_eq!(refused.exits(code).says(&[cause]).stderr.lines().count(), 1);
    }
    cluster.conclave(0, &["sealed", "create", "mine/"]).exits(4).says(&["an owner's home"]);
    cluster.owner(0, &["sealed", "add", "deals/", &file, "--dry-run"]).succeeds();
    assert_eq!(
        cluster.conclave(2, &["sealed", "list", "-w", "json"]).succeeds().json()[0]["generation"],
        1
    );

    let home = ClientHome::load(cluster.client_home(0)).expect("a home");
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::connect(home).expect("a client").with_timeout(wait::DEADLINE);
        let envelope = client.seal(b"deals/1", b"one".to_vec()).await.expect("it has the key");
        for key in [b"deals/1", b"deals/2"] {
            client.clone().with_envelopes().put(key, &envelope).await.expect("an envelope");
        }
        client.close().await;
    });
    assert_eq!(deals(&cluster, 1), "one (sealed)");
    cluster.conclave(1, &["get", "deals/2"]).exits(3).says(&["does not decrypt"]);
}

#[test]
fn a_restore_readmits_no_recipient_unnoticed() {
    let mut cluster = start(Setup::raft());
    let copy = |id: usize| cluster.scratch(&format!("copy{id}"));
    let copies = Vec::from_iter((0..cluster.nodes.len()).map(copy));
    cluster.stop_all();
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.save(copy));
    cluster.start_all();
    cluster.owner(0, &["sealed", "remove", "deals/", "globex"]).succeeds();
    cluster.conclave(0, &["--timeout", "60s", "put", "deals/1", "one"]).succeeds();
    cluster.stop_all();
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.restore(copy));
    cluster.accept_loss();
    cluster.start_all();
    cluster.wait_ready();

    let put = || cluster.conclave(0, &["--timeout", "60s", "put", "deals/2", "two"]);
    put().exits(3).says(&["conclave sealed accept"]);
    let fingerprint = || {
        let list = cluster.owner(0, &["sealed", "list", "-w", "json"]).succeeds().json();
        list[0]["fingerprint"].as_str().expect("a fingerprint").to_owned()
    };
    cluster.owner(0, &["sealed", "accept", "deals/", &fingerprint()]).succeeds();
    cluster.owner(0, &["sealed", "remove", "deals/", "globex"]).succeeds();
    put().exits(3);
    cluster.conclave(0, &["sealed", "accept", "deals/", &fingerprint()]).succeeds();
    put().succeeds();
    assert_eq!([0, 1].map(|it| deals(&cluster, it)), ["two", "(sealed)"]);
}

#[test]
fn a_gateway_that_cannot_read_its_key_serves_no_envelope_as_a_value() {
    let cluster = super::start(Setup::default());
    super::sh(&cluster, "client 0 put deals/7 410; cd net/client1; mv encryption-key.1 kept; echo damaged >encryption-key.1").succeeds();
    let (_gateway, address) = super::gateway(&cluster, 1);
    let read = || {
        super::sh(
            &cluster,
            &format!(
                r#"curl -s --noproxy '*' -d '{{"key":"ZGVhbHMvNw=="}}' {address}/v3/kv/range"#
            ),
        )
        .stdout
    };
    assert!(read().contains("encryption-key.1"));
    super::sh(&cluster, "cd net/client1; mv kept encryption-key.1").succeeds();
    conclave_tests::wait::until("the value", || {
        read().contains("NDEw").then_some(()).ok_or_else(read)
    });
}
