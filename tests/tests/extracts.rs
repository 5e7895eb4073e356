//! Extracts of real clusters, and what exports of an application leave out.

use crate::invoices::{self, drafts};
use crate::sealed::{self, sh};
use conclave_tests::{Cluster, Setup, binaries, command, http, wait};
use serde_json::{Value, json};
use std::path::Path;

const VERIFY: &str = "conclave receipt verify --genesis net/genesis.toml";

/// Makes `x.extract` with these words of a client, saves its sheet as `x.csv`, and returns its facts.
#[track_caller]
fn extract(cluster: &Cluster, words: &str) -> Value {
    let script =
        format!("client {words} --proof x.extract; {VERIFY} x.extract --out x.csv -w json");
    sh(cluster, &script).succeeds().json()
}

fn sheet(cluster: &Cluster) -> String {
    std::fs::read_to_string(cluster.scratch("x.csv")).expect("a sheet")
}

#[test]
fn an_extract_of_many_pages_gives_the_sheet_of_the_export_and_outlasts_a_key() {
    let cluster = Cluster::start();
    let story = r#"seq -f '%05.0f,Tarn Wind,12.50' 9000 | shuf >rows.csv
        client 0 import rows.csv --columns id,owner,amount --prefix t/; client 1 del t/00007
        sleep 0.05; date -u +%FT%T.%3NZ >between; sleep 0.05; client 1 put t/later 1 --receipt early.json"#;
    sh(&cluster, story).succeeds();
    for (words, count, claim) in [
        (
            "1 export t/0 --at $(cat between)",
            8999,
            "had exactly 8,999 rows under the prefix \"t/0\" at 20",
        ),
        (
            "1 history t/0 --prefix --since 2020-03 --until $(cat between)",
            9001,
            "from 2020-03-01 00:00 UTC through 20",
        ),
        (
            "1 history t/00007 --since block:1",
            2,
            "2 changes of the single key \"t/00007\" from its first block through block",
        ),
        ("1 export none/ --at now", 0, "had exactly 0 rows"),
    ] {
        let facts = extract(&cluster, words);
        assert!(
            facts["count"] == count
                && facts["verdict"].to_string().replace('\\', "").contains(claim),
            "{facts}"
        );
        sh(&cluster, &format!("client {words} --out plain.csv; cmp plain.csv x.csv")).succeeds();
    }

    extract(&cluster, "0 export t/0 --at $(cat between) --signers quorum --signed-by umbrella");
    sh(
        &cluster,
        &format!("{VERIFY} x.extract --signers quorum --signed-by umbrella --pin early.json"),
    )
    .succeeds();
    let cut = format!("cp x.extract old.extract; head -c -1 x.extract | {VERIFY} - --out cut.csv");
    sh(&cluster, &cut).exits(1).says(&["proves nothing: it is cut off"]);
    assert!(!cluster.scratch("cut.csv").exists());

    let before = sheet(&cluster);
    cluster.rotate(3, &[]);
    cluster.wait_rotated(3);
    let key = conclave_crypto::SecretKey::read_pem(cluster.nodes[3].home.join("key"))
        .expect("a key")
        .public();
    sh(
        &cluster,
        &format!("client 0 put t/late 1 --receipt late.json; {VERIFY} old.extract --pin late.json"),
    )
    .exits(1)
    .says(&["have changed since"]);
    let facts = extract(&cluster, &format!("0 export t/0 --at $(cat between) --signed-by {key}"));
    assert!(
        facts["verdict"].to_string().contains("one key that the members admitted later"),
        "{facts}"
    );
    assert_eq!(sheet(&cluster), before);
    sh(&cluster, &format!("{VERIFY} x.extract --pin early.json --pin late.json")).succeeds();

    for (line, code, words) in [
        ("client 0 export t/ --proof y --signed-by umbrella", 3, "present voters cannot meet"),
        (
            "client 0 export t/ --proof y --at now --archive archive",
            3,
            "an archive gives no extract",
        ),
        ("client 0 history t/ --proof y --observer 4", 3, "an observer gives no extract"),
        ("client 0 export t/ --proof y --decrypt", 3, "--disclose"),
        ("client 0 export t/ --proof y.csv", 3, "not a sheet"),
        ("client 0 history t/ --prefix --proof y --limit 5", 128, "--limit"),
        ("client 0 export t/ --proof y --at 2999-01", 1, "has not reached"),
        (&format!("{VERIFY} late.json --out y.csv"), 3, "is not one"),
        (&format!("{VERIFY} late.json --pin x.extract"), 3, "is an extract"),
        ("client 0 export t/ --out y.csv --signers quorum", 3, "no sheet is signed"),
        ("client 0 history t/ --prefix --out y.csv --disclose", 3, "no sheet is signed"),
        ("client 0 history t/ --proof z", 0, "--prefix takes all keys"),
    ] {
        sh(&cluster, line).exits(code).says(&[words]);
    }
    assert!(!cluster.scratch("y").exists());
}

#[test]
fn a_signer_with_an_altered_block_is_replaced_and_never_believed() {
    let mut cluster = Cluster::start_with(&Setup::tendermint());
    sh(
        &cluster,
        r#"client 0 put t/a '{"amount":-20}' -w json | jq .height >first; client 0 put u 1"#,
    )
    .succeeds();
    cluster.wait_settled(cluster.height());
    cluster.nodes[0].stop();
    sh(&cluster, "conclave-traitor alter --home net/node0 $(cat first) :-20 :-99").succeeds();
    cluster.nodes[0].start();
    cluster.wait_ready();
    cluster.nodes[3].stop();
    let export = "client 1 export t/ --at block:$(cat first) --proof x.extract";
    wait::until("the liar to be among the first signers", || {
        let made = sh(&cluster, &format!("{export}; {VERIFY} x.extract --out x.csv")).succeeds();
        assert!(
            made.stdout.contains("on the word of globex and initech.")
                && sheet(&cluster).contains(",-20,"),
            "{}",
            made.stdout
        );
        made.stderr.contains("left out or invented a change").then_some(()).ok_or(made.stderr)
    });
    sh(&cluster, &format!("{export} --signed-by acme"))
        .exits(2)
        .says(&["cannot make an extract", "replica 0 left out"]);
}

#[test]
fn raft_has_no_extracts() {
    let cluster = Cluster::start_with(&Setup::raft());
    sh(&cluster, "client 0 export t/ --proof x.extract").exits(3).says(&["raft has no extracts"]);
}

#[test]
fn a_disclosure_opens_the_values_of_the_extract_and_nothing_else() {
    let cluster = sealed::start(Setup::default());
    let story = r#"client 0 put deals/a/1 '{"price":918273645}'; client 1 put deals/a/2 '{"price":2}'; client 0 put deals/b/1 564738291"#;
    sh(&cluster, story).succeeds();
    let counts = |facts: Value| [&facts["disclosed"], &facts["sealed"]].map(Value::clone);
    assert_eq!(counts(extract(&cluster, "0 export deals/a/")), [0, 2]);
    assert_eq!(sheet(&cluster).matches(r#""(sealed)","sealed value""#).count(), 2);
    sh(&cluster, "grep -q 918273645 x.extract").exits(1);

    assert_eq!(counts(extract(&cluster, "1 history deals/a/ --prefix --disclose")), [2, 0]);
    assert!(sheet(&cluster).contains(r#""deals/a/1",918273645,"true""#), "{}", sheet(&cluster));
    sh(&cluster, "grep -q 564738291 x.extract").exits(1);
    let altered =
        format!("LC_ALL=C sed s/918273645/918273646/ x.extract >y.extract; {VERIFY} y.extract");
    sh(&cluster, &altered).exits(1).says(&["not the one that was sealed"]);
    sh(&cluster, "client 0 export deals/ --disclose --by globex --proof z.extract")
        .exits(3)
        .says(&["sealed as a whole open only without --by"]);
    sh(&cluster, "client 2 export deals/ --disclose --proof z.extract")
        .exits(3)
        .says(&["no encryption key"]);
}

#[test]
fn only_the_chosen_bid_is_disclosed_and_an_export_of_an_application_has_its_rows_and_events() {
    let cluster = invoices::start(Setup::default());
    sh(&cluster, r#"pass configure invoices '{"banks":["initech","umbrella"]}'"#).succeeds();
    sh(&cluster, &format!("client 0 call invoices '{}'", drafts(7..9, 1 << 50))).succeeds();
    let story = r#"client 1 call invoices '{"accept":["acme/7"]}'
        owner 0 sealed recipient >file; owner 2 sealed create initech/acme/ file
        owner 3 sealed create umbrella/acme/ file; for id in 0 2 3; do owner $id sealed key --out net/client$id; done
        client 3 call invoices '{"bid":{"id":"acme/7","rate":564738291}}' --wrap rate --about acme/7 --sealed-for acme
        client 3 put umbrella/acme/7 564738291
        bid=$(client 2 sealed wrap initech/acme/ --about acme/7 918273645)
        client 2 call invoices "{\"bid\":{\"id\":\"acme/7\",\"rate\":$bid}}"
        client 1 put open/1 "{\"rate\":$bid}"; client 1 put open/by/a/b/c ''"#;
    sh(&cluster, story).succeeds();
    for (words, why) in [
        ("invoices/inv/rows/", "choose secret fields"),
        ("invoices/inv/rows/ --by initech --about acme/8", "has those labels"),
        ("open/ --field rate", "has those labels"),
        ("invoices/inv/rows/ --about acme/7", "both 'initech' and 'umbrella' about 'acme/7'"),
    ] {
        sh(&cluster, &format!("client 0 export {words} --disclose --proof x.extract"))
            .exits(3)
            .says(&[why]);
        assert!(!cluster.scratch("x.extract").exists());
    }
    for words in ["'' --by initech", "invoices/inv/rows/ --field bids.initech"] {
        extract(&cluster, &format!("0 export {words} --disclose"));
        sh(&cluster, "grep -q 564738291 x.extract").exits(1);
    }
    assert!(
        sheet(&cluster).contains("bids.initech.$opened") && sheet(&cluster).contains(",918273645,")
    );

    let lines = |words: &str| {
        let text = sh(&cluster, &format!("client 0 export {words} --layout jsonl --out -"))
            .succeeds()
            .stdout;
        Vec::from_iter(text.lines().map(|it| it.parse::<Value>().expect("a line of JSON")))
    };
    for at in ["", "--at now"] {
        let (table, events) =
            (lines(&format!("invoices/inv/ {at}")), lines(&format!("invoices.events/ {at}")));
        assert_eq!(
            Vec::from_iter(table.iter().map(|it| &it["key"])),
            ["invoices/inv/rows/acme/7", "invoices/inv/rows/acme/8"]
        );
        assert!(events.iter().all(|it| it["event_id"].is_string()), "{events:?}");
        assert_eq!(
            (&events[4]["event"], &events[4]["value"]),
            (&json!("accepted"), &json!(r#"["acme/7",null]"#))
        );
        for (named, count) in [
            ("invoices/inv/by/status/", 2),
            ("invoices/inv/indexes", 1),
            ("invoices.events/head", 1),
            ("open/", 2),
        ] {
            assert_eq!(lines(&format!("{named} {at}")).len(), count, "{named} {at}");
        }
    }
    let facts = extract(&cluster, "0 export invoices.events/");
    assert!(facts["verdict"].to_string().contains("apart from the indexes"), "{facts}");
    sh(&cluster, "client 0 export invoices.events/ --at now --out plain.csv; cmp plain.csv x.csv; grep -q accepted x.csv").succeeds();

    let (_gateway, address) = invoices::gateway(&cluster, 0, "127.0.0.1:0");
    let route = "/conclave/v1/extract?prefix=invoices/inv/";
    let download = format!(
        "python3 -c 'import sys, urllib.request as it; sys.stdout.buffer.write(it.build_opener(it.ProxyHandler({{}})).open(sys.argv[1]).read())' \
         'http://{address}{route}&at=now&signers=quorum&disclose=true&by=initech' | {VERIFY} - --signers quorum -w json"
    );
    let facts = sh(&cluster, &download).succeeds().json();
    assert_eq!([&facts["count"], &facts["disclosed"]], [2, 1]);
    for (query, status) in [
        ("", 400),
        ("&at=now&since=2026-03", 400),
        ("&at=now&by=initech", 400),
        ("&at=now&disclose=true&by=intech", 400),
        ("&at=2999-01", 409),
    ] {
        assert_eq!(
            http::get(address, &format!("{route}{query}")).expect("a response").0,
            status,
            "{query}"
        );
    }
}

#[test]
fn each_vector_gives_its_facts_and_its_sheet() {
    let (vectors, folder) = (
        Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors/extracts"),
        tempfile::tempdir().expect("a folder"),
    );
    let read = |path: &Path| std::fs::read(path).expect("a file");
    let expected: serde_json::Map<String, Value> =
        serde_json::from_slice(&read(&vectors.join("expected.json"))).expect("an object");
    assert!(expected.len() > 5);
    for (name, facts) in expected {
        let (file, genesis, out) =
            (vectors.join(name), vectors.join("genesis.toml"), folder.path().join("x.csv"));
        let [path, genesis, sheet] = [&file, &genesis, &out].map(|it| it.display().to_string());
        let words =
            ["receipt", "verify", &path, "--genesis", &genesis, "--out", &sheet, "-w", "json"];
        assert_eq!(command::run(&binaries::conclave(), words).succeeds().json(), facts);
        assert_eq!(read(&out), read(&file.with_extension("csv")), "{path}");
    }
}
