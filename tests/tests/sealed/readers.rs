//! Ordinary mistakes of a writer publish nothing.

use conclave_tests::{Setup, http};
use data_encoding::BASE64;
use serde_json::{Value, json};

use super::{assert_never_sent, deals, sh, spawn, start};

#[test]
fn a_writer_that_names_its_readers_sends_nothing_to_others() {
    let mut cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    for line in [
        "client 0 put $key $value $readers",
        "client 0 cas $key $value $value $readers",
        "client 0 cas $key-new $value --absent $readers",
        r"printf '\nput %s %s\n' $key $value | client 0 txn $readers",
        r#"printf 'revision("k") = "0"\n\n\nput %s %s\n' $key $value | client 0 txn $readers"#,
        "client 0 elect $key $value $readers -- true",
        "echo $key,$value >one.csv; client 0 import one.csv --columns k,v $readers",
        "echo $key,$value | client 0 import - --columns k,v $readers",
    ] {
        let run = |key, reader| {
            sh(&format!("key={key} value=the-secret readers='--sealed-for {reader}'; {line}"))
        };
        run("deal/7", "globex").exits(3).says(&[
            "\"deal/7",
            "every organization",
            "nothing was sent",
        ]);
        run("deals/7", "initech").exits(3).says(&["\"deals/7", "also sealed for [\"globex\"]"]);
        run("deals/7", "globex").succeeds();
    }
    sh(r#"echo 'value("deal/7") = "the-secret"' | client 0 txn --sealed-for globex"#)
        .exits(3)
        .says(&["every organization"]);

    sh(r"printf 'k,v\ndeal/1,the-secret\ndeals/2,x\n' | client 0 import - --layout csv --batch 1 --sealed-for globex").exits(3).says(&["line 2"]);
    sh("client 0 put locks/1 '' --sealed-for globex").succeeds();
    sh("owner 0 put deal/7 the-secret").exits(4).says(&["the role owner"]);
    let checked =
        sh("echo deal/1,x >>one.csv; owner 0 import one.csv --columns k,v --dry-run -w json")
            .succeeds()
            .json();
    assert_eq!(
        json!([checked["permissions_checked"], checked["first_unsealed_key"]]),
        json!([false, "deal/1"])
    );

    let gateway = spawn(
        &cluster,
        0,
        &["gateway", "--listen", "127.0.0.1:0", "--stop-on-eof", "--sealed-for", "globex"],
    );
    let address = gateway
        .prints("\n")
        .trim()
        .rsplit('/')
        .next()
        .and_then(|it| it.parse().ok())
        .expect("an address");
    let post = |path: &str, body: &str| http::post(address, path, body).expect("a response").0;
    let put = |key: &[u8]| {
        post(
            "/v3/kv/put",
            &json!({"key": BASE64.encode(key), "value": BASE64.encode(b"the-secret")}).to_string(),
        )
    };
    assert!(put(b"deals/8") == 200 && put(b"deal/8") != 200);
    let wrap =
        |reader| post(&format!("/conclave/v1/wrap?prefix=deals/&about=x&sealed_for={reader}"), "1");
    assert_eq!(["globex", "acme"].map(wrap), [200, 400]);
    assert_never_sent(&mut cluster, "the-secret");
}

#[test]
fn neither_a_typo_nor_a_doubled_prefix_moves_a_value_out_of_its_seal() {
    let mut cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    sh("join desk acme; owner 0 clients add desk/client.join --role writer --prefix acme/
        owner 0 sealed create acme/deals/; owner 0 sealed key --out desk
        echo acme/deals/7,the-secret >one.csv")
    .succeeds();
    for line in [
        "put acne/deals/7 the-secret",
        "put acne/deals/7 the-secret --lease 1",
        "cas acne/deals/7 the-secret 1",
    ] {
        sh(&format!("conclave --home desk {line}"))
            .exits(4)
            .says(&["outside this client's prefix"]);
    }
    let import =
        |more: &str| sh(&format!("conclave --home desk import one.csv --columns k,v {more}"));
    import("").exits(3).says(&["\"acme/acme/deals/7\"", "--prefix ''"]);
    import("--prefix ships/ --dry-run")
        .exits(4)
        .says(&["\"ships/acme/deals/7\" cannot be written"]);
    import("--prefix '' --dry-run")
        .succeeds()
        .says(&["\"acme/deals/7\", and only acme", "permissions were checked"]);
    import("--prefix ''").succeeds();
    // The home remembers the old prefix, and must not refuse by it.
    sh("owner 0 clients remove $(cat desk.key); owner 0 clients add desk/client.join --role writer --prefix other/
        conclave --home desk put other/7 public --public").succeeds();
    assert_never_sent(&mut cluster, "the-secret");
    super::sh(&cluster, "client 0 import one.csv --columns k,v --dry-run")
        .succeeds()
        .says(&["permissions were not checked"]);
}

#[test]
fn a_swapped_recipient_file_is_refused() {
    let cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    sh("client 0 put deals/7 410; owner 2 sealed recipient | tee Globex.recipient >acme.recipient")
        .succeeds();
    sh("owner 0 sealed add deals/ Globex.recipient")
        .exits(3)
        .says(&["of \"initech\", not of \"globex\""]);
    sh("owner 0 sealed add deals/ acme.recipient --for globex")
        .exits(3)
        .says(&["--for does not name"]);
    sh("owner 0 sealed add deals/ --for initech").exits(3).says(&["has not published its key"]);
    sh("owner 2 sealed key --out net/client2").succeeds();
    assert_eq!(deals(&cluster, 2), "(sealed)");
    // A file may well be named after the organization to which it was sent.
    sh("owner 0 sealed add deals/ acme.recipient").succeeds();
    assert_eq!(deals(&cluster, 2), "410");
}

#[test]
fn a_gateway_that_names_readers_is_not_ready_without_a_key() {
    let cluster = start(Setup::raft());
    sh(&cluster, "rm net/client1/encryption-key.1").succeeds();
    let arguments = ["gateway", "--listen", "127.0.0.1:0", "--stop-on-eof", "--sealed-for", "acme"];
    let gateway = spawn(&cluster, 1, &arguments);
    let line = gateway.prints("\n");
    let address = line.trim().rsplit('/').next().expect("an address");
    conclave_tests::wait::until("the fault", || {
        let answer = sh(&cluster, &format!("curl -s --noproxy '*' {address}/readyz")).stdout;
        answer.contains("needs an encryption key").then_some(()).ok_or(answer)
    });
}

#[test]
fn a_gateway_whose_namespace_misses_a_seal_does_not_serve() {
    let mut cluster = start(Setup::raft());
    super::sh(&cluster, "owner 0 sealed create acme/deals/").succeeds();
    let gateway = ["gateway", "--listen", "127.0.0.1:0", "--stop-on-eof", "--namespace"];
    let mut refused = spawn(&cluster, 2, &[&gateway[..], &["acme/"]].concat());
    assert_eq!(refused.ends(), Some(3));
    for more in
        [&["acme/deals/"][..], &["acme/", "--accept-namespace"], &["acme/", "--sealed-for", "acme"]]
    {
        cluster.conclave(0, &[&gateway[..], more].concat()).succeeds();
    }
    // A gateway that starts before the cluster ends as soon as it knows.
    cluster.stop_all();
    let mut early = spawn(&cluster, 1, &[&gateway[..], &["acme/"]].concat());
    early.prints("Serving");
    cluster.start_all();
    assert_eq!(early.ends(), Some(3));
}

#[test]
fn a_gateway_fails_the_read_of_one_key_that_it_cannot_decrypt() {
    let cluster = start(Setup::raft());
    cluster.conclave(0, &["put", "deals/1", "one"]).succeeds();
    let (_gateway, address) = super::gateway(&cluster, 2);
    let post = |route: &str, body: Value| {
        http::post(address, &format!("/v3/kv/{route}"), &body.to_string()).expect("a response")
    };
    // These are "deals/1", "deals0" and "a".
    let (key, end, other) = ("ZGVhbHMvMQ==", "ZGVhbHMw", "YQ==");
    let get = json!({"request_range": {"key": key}});
    for (route, body, status, words) in [
        ("range", json!({"key": key}), 400, "sealed prefix"),
        ("txn", json!({"success": [{"request_txn": {"success": [get]}}]}), 400, "sealed prefix"),
        ("txn", json!({"success": [{"request_put": {"key": other}}, get]}), 500, "was executed"),
        ("txn", json!({"failure": [get]}), 200, "succeeded"),
        ("range", json!({"key": key, "keys_only": true}), 200, key),
        ("range", json!({"key": key, "range_end": end}), 200, key),
    ] {
        let (code, text) = post(route, body);
        assert!(code == status && text.contains(words), "{route}: {code} {text}");
    }
    let past = |query: &str| {
        http::get(address, &format!("/conclave/v1/keys?{query}")).expect("a response")
    };
    assert_eq!(past("key=deals/1").0, 400);
    assert!(past("prefix=deals/").1.contains(r#""readable":false"#));
}
