//! Sealed bids: their readers, and their disclosure. With `CONCLAVE_REWRITE=1` the files are saved as vectors for the Python verifier.

use conclave_tests::Setup;
use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

use super::{assert_never_sent, save, sh};
use crate::invoices::{drafts, start};

#[test]
fn one_of_two_bids_is_disclosed_and_an_unwrapped_one_is_not_sent() {
    let mut cluster = start(Setup::default());
    let sh = |script: &str| sh(&cluster, script);
    sh(&format!("client 0 call invoices '{}'", drafts(7..8, 1 << 50))).succeeds();
    sh(r#"pass configure invoices '{"banks":["initech","umbrella"]}'; client 1 call invoices '{"accept":["acme/7"]}'
        owner 0 sealed recipient >file; owner 2 sealed create initech/acme/ file; owner 3 sealed create umbrella/acme/ file
        for id in 0 2 3; do owner $id sealed key --out net/client$id; done"#).succeeds();
    let wrap = "client 2 sealed wrap initech/acme/ --about acme/7 150";
    sh("owner 3 sealed recipient >rival; owner 2 sealed add initech/acme/ rival").succeeds();
    let shared = sh(wrap).succeeds().json();
    sh("owner 2 sealed remove initech/acme/ umbrella").succeeds();
    let winning = sh(&format!("{wrap} --sealed-for acme")).succeeds().json();
    let below = "client 3 sealed wrap umbrella/acme/7/ --about acme/7 918273645";
    sh(below).exits(3).says(&["all recipients of \"umbrella/acme/\"", "--sealed-for"]);
    let losing = sh(&format!("{below} --sealed-for acme")).succeeds().json();
    assert_eq!(losing["prefix"], "umbrella/acme/");
    let bid = |command: &str, rate: &Value| {
        sh(&format!(
            "client {command} invoices '{}'",
            json!({"bid": {"id": "acme/7", "rate": rate}})
        ))
    };
    for command in ["call", "call --dry-run", "query"] {
        bid(&format!("3 {command} --sealed-for acme"), &json!(918_273_645))
            .exits(3)
            .says(&["no envelope"]);
    }
    bid("3 call --sealed-for globex", &losing).exits(3).says(&["also sealed for [\"acme\"]"]);
    bid("3 call --sealed-for acme", &losing).succeeds();
    bid("3 call --receipt refused", &winning).exits(4);
    bid("2 call --sealed-for acme", &shared).exits(3).says(&["others may read it"]);
    // This generation removes nobody, so the envelope from before it still passes.
    sh("owner 2 sealed add initech/acme/ file").succeeds();
    bid("2 call --sealed-for acme", &winning).succeeds();

    let disclose = |client, more| {
        sh(&format!(
            "client {client} receipt get invoices/inv/rows/acme/7 --disclose --out - {more}"
        ))
    };
    disclose(0, "").exits(3).says(&["--by 'initech' --about 'acme/7', or"]);
    disclose(3, "--by initech").exits(3).says(&["cannot decrypt"]);
    let written = disclose(0, "--by initech").succeeds().json();
    let row = sh("client 0 get invoices/inv/rows/acme/7 --proof row --disclose --by initech >/dev/null; cat row").succeeds().json();
    let (open, close) = ("[".repeat(1_500), "]".repeat(1_500));
    let deep = sh(&format!("{{ client 0 put deep '[{winning},{open}{close}]' --public; client 0 get deep --proof deep --disclose; }} >/dev/null; cat deep"))
        .succeeds().says(&["by \"initech\" about \"acme/7\""]).json();
    let with = |file: &Value, field: &str, value: Value| {
        let mut altered = file.clone();
        altered[field] = value;
        altered
    };
    let input = with(&written, "key", "".into());
    for (name, file) in [
        ("false-value", with(&written, "value", HEXLOWER.encode(b"140").into())),
        ("false-maker", with(&written, "by", "umbrella".into())),
        ("false-subject", with(&written, "about", "acme/8".into())),
        ("false-key", with(&row, "key", HEXLOWER.encode(b"invoices/banks").into())),
        ("false-input-of-a-row", with(&row, "key", "".into())),
        ("false-refused-call", with(&input, "proof", sh("cat refused").json())),
        ("true-write", written),
        ("true-beside-a-deep-part", deep),
        ("true-row", row),
        ("true-input", input),
    ] {
        let path = save(&cluster, name, &format!("{file:#}\n"));
        let verdict =
            sh(&format!("conclave receipt verify {name} --genesis net/genesis.toml -w json"));
        if name.starts_with("true") {
            let found = verdict.succeeds().json()["disclosed_input"].take();
            assert_eq!(
                [&found["value"], &found["claimed_by"], &found["about"]],
                ["150", "initech", "acme/7"]
            );
        } else {
            verdict.exits(1).says(&["does not show an envelope"]);
        }
        if std::env::var_os("CONCLAVE_REWRITE").is_some() {
            let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors/disclosures/inputs");
            fs::copy(path, vectors.join(format!("{name}.json"))).expect("it exists");
            fs::copy(cluster.genesis(), vectors.join("genesis.toml")).expect("it exists");
        }
    }
    assert_never_sent(&mut cluster, "918273645");
}
