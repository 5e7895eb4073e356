//! The secret rate of the invoices' bids, on every path by which an input leaves a client.

use conclave_client::{ApplicationError, Client, ClientHome};
use conclave_protocol::applications::RequestKind;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_tests::{Cluster, Running, Setup, http, wait};
use serde_json::{Value, json};
use std::fs;
use std::net::SocketAddr;

use super::{assert_never_sent, sh, spawn};
use crate::invoices::{self, drafts};

const SECRET: &str = "918273645";
const ROUTES: &str = "/conclave/v1/applications";

/// A cluster in which initech, with client 2, can bid for the invoices acme/7 and acme/8.
fn start(setup: Setup) -> Cluster {
    let cluster = invoices::start(setup);
    let script = format!(
        r#"client 0 call invoices '{}'; client 1 call invoices '{{"accept":["acme/7","acme/8"]}}'
        owner 0 sealed recipient >file; owner 2 sealed create initech/acme/ file; owner 2 sealed create initech/globex --force
        for id in 0 2; do owner $id sealed key --out net/client$id; done"#,
        drafts(7..9, 1 << 50)
    );
    sh(&cluster, &script).succeeds();
    cluster
}

fn bid(id: &str, rate: &str) -> String {
    format!(r#"{{"bid":{{"id":"{id}","rate":{rate}}}}}"#)
}

fn gateway(cluster: &Cluster, more: &[&str]) -> (Running, SocketAddr) {
    let arguments = ["gateway", "--listen", "127.0.0.1:0", "--stop-on-eof", "--allow-calls"];
    let gateway = spawn(cluster, 2, &[&arguments, more].concat());
    let address = gateway.prints("\n").trim().rsplit('/').next().and_then(|it| it.parse().ok());
    (gateway, address.expect("an address"))
}

fn with_client(cluster: &Cluster, id: usize, act: impl AsyncFnOnce(&Client)) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let home = ClientHome::load(cluster.client_home(id)).expect("a home");
        let client = Client::connect(home).expect("a client").with_timeout(wait::DEADLINE);
        act(&client).await;
        client.close().await;
    });
}

fn post(address: SocketAddr, route: &str, key: &str, body: &str) -> (u16, Value) {
    let (status, text) =
        http::post_once(address, &format!("{ROUTES}/{route}"), key, body).expect("a response");
    (status, text.parse().expect("JSON"))
}

#[test]
fn no_path_sends_a_plain_or_mistyped_secret() {
    let mut cluster = start(Setup::default());
    let sh = |script: &str| sh(&cluster, script);
    let (_gateway, address) = gateway(&cluster, &[]);
    let plain = bid("acme/7", SECRET);
    let in_sample = bid(
        "acme/7",
        &format!(r#"{{"prefix":"text","by":"initech","about":"acme/7","sealed":"{SECRET}"}}"#),
    );
    let twice = plain.replace(r#""rate""#, r#""rate":null,"rate""#);
    for (input, path) in [
        (plain.clone(), "bid.rate"),
        (in_sample, "bid.rate"),
        (twice, "bid.rate"),
        (plain.replace("rate", "price"), "bid.price"),
        (plain.replace("bid", "offer"), "unknown variant `offer`"),
        (bid("acme/7", &format!("null,\"fee\":{SECRET}")), "bid.fee"),
    ] {
        for command in ["call", "call --dry-run", "call --idempotency-key k --receipt none"] {
            sh(&format!("client 2 {command} invoices '{input}'")).exits(4).says(&[
                "nothing was sent",
                path,
                "--wrap rate",
            ]);
        }
        for route in ["call", "call?dry_run=true"] {
            let (status, body) = post(address, &format!("invoices/{route}"), "k", &input);
            assert_eq!((status, &body["code"]), (422, &json!("malformed")), "{body}");
            assert!(body["message"].as_str().is_some_and(|it| it.contains("wrap=rate&")), "{body}");
        }
    }
    assert!(!cluster.scratch("none").exists());
    sh(&format!("client 2 call invoices '{}'", json!(plain)))
        .exits(4)
        .says(&["encode it only once"]);
    sh(&format!("client 2 query invoices '{plain}'"))
        .exits(4)
        .says(&["nothing was sent", "unknown variant `bid`"]);
    sh(&format!("client 2 call invoice '{plain}'"))
        .exits(4)
        .says(&["no application of this name", "nothing was sent"]);
    assert_eq!(post(address, "invoice/call", "k", &plain).0, 404);
    assert_eq!(post(address, "invoices/query?receipt=quick", "k", &plain).1["withheld"], true);

    with_client(&cluster, 3, async |client| {
        for (name, input) in
            [("invoices", &plain[..]), ("invoices#k", &plain), ("invoices", &plain[1..])]
        {
            let error = client.call_json(name, input).await.expect_err("it is withheld");
            assert!(
                matches!(&error, ApplicationError::Refused(it) if it.withheld().is_some() && it.receipt().is_none()),
                "{error}"
            );
        }
        let words = client.explain(RequestKind::Call, "invoices", &plain).await.expect("words");
        assert!(words.contains("with_wrap") && !words.contains(SECRET), "{words}");
    });

    sh(&format!(
        "client 2 call invoices '{}' --public-input --receipt refused",
        bid("acme/7", "1")
    ))
    .exits(4)
    .says(&["bid.rate: invalid type"]);
    sh("conclave receipt verify refused --genesis net/genesis.toml").succeeds();
    let listed = sh("client 0 applications invoices").succeeds().stdout;
    assert!(
        listed.contains(r#""rate":"secret""#) && listed.contains("\nsecret bid.rate "),
        "{listed}"
    );
    let bank = fs::canonicalize("../examples/modules/bank.wasm").expect("the module");
    let upgrade =
        format!("owner 0 propose upgrade invoices 2 --module '{}' --force", bank.display());
    sh(&upgrade)
        .exits(4)
        .says(&["no longer declares [\"bid.rate\"] secret", "--accept-field-changes"]);
    sh(&format!("{upgrade} --accept-field-changes")).succeeds();

    // A suspended application shows no samples. One of these homes remembers them, and the other does not.
    sh("pass suspend invoices; rm net/client1/samples-invoices.json").succeeds();
    for client in [1, 2] {
        sh(&format!("client {client} call invoices '{plain}'"))
            .exits(4)
            .says(&["suspended, so nothing was sent"]);
    }
    assert_never_sent(&mut cluster, SECRET);
}

#[test]
fn a_wrapped_call_is_repeated_only_with_the_same_values_and_one_gateway_serves_all_calls() {
    let mut cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    let call = |input: &str, options: &str| {
        sh(&format!("client 2 call invoices '{input}' -w json {options}"))
    };
    let (plain, wrap) = (bid("acme/7", SECRET), "--wrap rate --about acme/7 --sealed-for acme");
    call(&plain, "--wrap rate --about acme/7").exits(128).says(&["--sealed-for"]);
    call(&plain, "--sealed-for acme").exits(3).says(&["bid.rate", "--wrap rate"]);
    call(&plain.replace("rate", "rtae"), wrap).exits(3).says(&["no field 'rate'"]);
    call(&plain, "--wrap rate --about acme/7 --sealed-for globex")
        .exits(3)
        .says(&["'initech/globex/' is not a sealed prefix"]);
    call(&plain, "--wrap rate --about acme/7 --sealed-for globex --under initech/acme/")
        .exits(3)
        .says(&["also sealed for"]);
    call(&plain, &format!("{wrap} --sealed-for umbrella"))
        .exits(3)
        .says(&["'umbrella' could not read"]);
    // The client's own envelope for globex reaches the application, which refuses it. The caller's envelope for acme is withheld.
    let for_acme = sh("client 2 sealed wrap initech/acme/ --about acme/7 1").succeeds().json();
    let for_globex = "--wrap rate --about acme/7 --sealed-for globex --under initech/globex";
    call(&plain, &format!("{for_globex} --dry-run")).exits(4);
    for input in [
        json!({"bid": {"id": "acme/7", "rate": for_acme}}),
        json!({"bid": {"id": "acme/7", "rate": 1, "note": for_acme}}),
    ] {
        for how in ["", "--dry-run", "--idempotency-key own"] {
            call(&input.to_string(), &format!("{for_globex} {how}"))
                .exits(3)
                .says(&["also sealed for [\"acme\"]"]);
        }
    }
    call(&plain, &format!("{wrap} --dry-run")).succeeds();
    // The explanation of a refusal sends the input again.
    call(&plain.replace("\"acme/7\"", "7"), wrap).exits(4).says(&["bid.id: invalid type"]);

    let keyed = format!("{wrap} --idempotency-key first");
    let first = call(&plain, &keyed).succeeds().json();
    let (_gateway, address) = gateway(&cluster, &["--sealed-for", "acme"]);
    let route = "invoices/call?wrap=rate&about=acme/7&sealed_for=acme";
    for again in [call(&plain, &keyed).succeeds().json(), post(address, route, "first", &plain).1] {
        assert_eq!((&again["repeated"], &again["position"]), (&json!(true), &first["position"]));
    }
    for (route, input) in [
        (route, bid("acme/7", "1")),
        (route, bid("acme/8", SECRET)),
        (&route.replace('7', "8"), plain.clone()),
    ] {
        assert_eq!(post(address, route, "first", &input).0, 409, "{route} {input}");
    }
    // A refusal would settle the first attempt, which has succeeded.
    call(&plain, "--idempotency-key first").exits(4).says(&[
        "key_reused",
        "has run",
        "--wrap rate",
    ]);
    let opened = sh("client 0 events invoices --last 1 --no-follow | client 0 sealed open")
        .succeeds()
        .json();
    assert_eq!(opened["data"][1]["$opened"].to_string(), SECRET);

    let status = |route: &str, input: &str| post(address, route, route, input).0;
    assert_eq!(status("invoices/call", r#"{"accept":[]}"#), 200);
    assert_eq!(status("invoices/call?sealed_for=acme", r#"{"accept":[]}"#), 400);
    assert_eq!(status("invoices/query?sealed_for=acme", r#"{"list":{"status":"accepted"}}"#), 400);
    assert_eq!(status("invoices/call?wrap=rate&about=acme/8", &plain), 400);
    let many = json!(vec![json!({"rate": 1}); 50_000]).to_string();
    assert_eq!(post(address, route, "many", &many).0, 413);
    for input in [&plain, &format!(r#"{{"offer":{SECRET}}}"#)] {
        assert_eq!(status("invoices/call", input), 400);
        assert_eq!(status("invoices/call?public_input=true", input), 400);
    }

    sh("pass suspend invoices; rm net/client2/samples-*").succeeds();
    call(&plain, wrap).exits(4).says(&["suspended"]);
    assert_eq!(call(&plain, &keyed).succeeds().json()["position"], first["position"]);
    assert_never_sent(&mut cluster, SECRET);
}

#[test]
fn a_home_relies_on_its_samples_only_while_their_version_is_in_force() {
    let cluster = invoices::start(Setup::raft());
    let file = cluster.client_home(0).join("samples-invoices.json");
    let stored = || fs::read_to_string(&file).expect("the file").parse::<Value>().expect("JSON");
    // A client that read the true samples would withhold this input.
    let is_sent = || {
        let said = cluster.conclave(0, &["call", "invoices", &bid("acme/7", "1")]).exits(4).stderr;
        !said.contains("nothing was sent")
    };
    assert!(!is_sent());
    let remember = |version: u32| {
        let mut changed = stored();
        (changed["calls"], changed["version"]) = (json!([bid("text", "1")]), version.into());
        fs::write(&file, changed.to_string()).expect("our own file");
    };
    remember(1);
    assert!(is_sent());
    // After a restore from backups, a home may have the samples of other code with the same number, or of a later version.
    let mut other = stored();
    other["digest"] = "0".repeat(64).into();
    fs::write(&file, other.to_string()).expect("our own file");
    assert!(!is_sent());
    for version in [0, 2] {
        remember(version);
        assert!(!is_sent());
    }
    remember(0);
    with_client(&cluster, 0, async |client| {
        let stale = client.clone().with_consistency(Consistency::Stale);
        stale.query_json("invoices", r#"{"list":{"status":"accepted"}}"#).await.expect("a page");
    });
    // No sample has that status, so the parser was asked, and the next process need not ask again.
    assert_eq!(
        (&stored()["version"], stored()["shapes"].as_array().map(Vec::len)),
        (&json!(1), Some(1))
    );
    fs::write(&file, "damaged").expect("our own file");
    assert!(!is_sent());
}
