//! The keys at a date and the changes of a period, from real replicas, observers and archives.

use crate::archive::{name_archive, wait_archived};
use crate::pruning::{pruning_after, wait_for_floor_above};
use crate::sealed::{self, sh};
use conclave_tests::postgres::Postgres;
use conclave_tests::{Cluster, Setup, Workload, http, wait};
use serde_json::{Value, json};

/// Writes `t/a` twice, `t/b` and `t/c`, and deletes them all. `first`, `second` and `gone` get the blocks, and `between` a time.
const STORY: &str = r#"height() { "$@" -w json | jq .height; }
    client 0 put t/a '{"amount":1,"time":"noon"}'; client 0 put u/other 1
    height client 1 put t/b '{"amount":-20}' >first
    sleep 0.05; date -u +%FT%T.%3NZ >between; sleep 0.05
    client 0 put t/a '{"amount":300}'; height client 1 put t/c =1+1 >second
    height client 0 del t/ --prefix >gone"#;

const FIRST: &str = "t/a\n{\"amount\":1,\"time\":\"noon\"}\nt/b\n{\"amount\":-20}\n";

/// The key, the organization and the kind of each change.
const CHANGES: &str = "t/a acme put\nt/b globex put\nt/a acme put\nt/c globex put\nt/a acme delete\nt/b acme delete\nt/c acme delete\n";
const SUMMARY: &str = r#"-w json | jq -r '"\(.key) \(.organization) \(.change)"'"#;

#[track_caller]
fn printed(cluster: &Cluster, script: &str) -> String {
    sh(cluster, script).succeeds().stdout
}

/// Checks the story as it is read with these options.
#[track_caller]
fn assert_story(cluster: &Cluster, options: &str) {
    for at in ["block:$(cat first)", "$(cat between)"] {
        assert_eq!(
            printed(cluster, &format!("client 1 get t/ --prefix --at {at} {options}")),
            FIRST
        );
    }
    assert_eq!(
        printed(cluster, &format!("client 1 get t/ --prefix --at block:$(cat gone) {options}")),
        ""
    );
    assert_eq!(
        printed(cluster, &format!("client 1 history t/ --prefix {options} {SUMMARY}")),
        CHANGES
    );
    let period = format!(
        "client 1 history t/ --prefix --since $(cat between) --until block:$(cat second) {options} {SUMMARY}"
    );
    assert_eq!(printed(cluster, &period), "t/a acme put\nt/c globex put\n");
}

#[test]
fn a_day_ends_at_the_same_instant_whatever_time_zones_the_machine_has() {
    let cluster = Cluster::start_with(&Setup::raft());
    // A zone in the format of RFC 8536, with one type of local time, which is UTC.
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let utc = [&b"TZif"[..], &[0; 16], &counts, &[0; 6], b"UTC\0"].concat();
    std::fs::create_dir_all(cluster.scratch("zones/Asia")).unwrap();
    std::fs::write(cluster.scratch("zones/Asia/Tokyo"), utc).unwrap();
    sh(&cluster, "export TZDIR=$PWD/zones; client 0 get a --at 2999-12-31 --zone Asia/Tokyo")
        .exits(1)
        .says(&["2999-12-31T15:00:00"]);
}

#[test]
fn deleted_keys_are_read_at_a_date_listed_with_their_authors_and_brought_back() {
    let cluster = Cluster::start();
    sh(&cluster, STORY).succeeds();
    assert_story(&cluster, "");
    sh(&cluster, "client 0 get t/a --at $(cat between)")
        .succeeds()
        .says(&["lies between block", "agreed"]);
    let row = sh(&cluster, "client 0 get t/b --at block:$(cat first) --zone Asia/Kolkata -w json")
        .succeeds()
        .json();
    assert_eq!((&row["written"]["organization"], &row["version"]), (&json!("globex"), &json!(1)));
    assert!(row["written"]["time"].as_str().is_some_and(|it| it.ends_with("+05:30")), "{row}");
    assert_eq!(
        printed(
            &cluster,
            "client 0 get t/ --prefix --at block:$(cat second) --limit 2 -w json | jq -c '[.count, .more]'"
        ),
        "[2,true]\n"
    );

    let sheet = printed(
        &cluster,
        "client 0 export t/ --at block:$(cat second) --out t.csv; cut -d, -f1-4,6 t.csv",
    );
    assert_eq!(
        Vec::from_iter(sheet.lines()),
        [
            "\u{feff}\"key\",\"amount\",\"value\",\"version\",\"$organization\"",
            r#""t/a",300,"",2,"acme""#,
            r#""t/b",-20,"",1,"globex""#,
            r#""t/c","","'=1+1",1,"globex""#
        ]
    );
    sh(
        &cluster,
        "client 0 history t/ --prefix --out all.csv; client 0 history t/ --prefix --out all.jsonl",
    )
    .succeeds();
    for file in ["t.csv", "all.csv", "all.jsonl", "all.jsonl --key key"] {
        sh(&cluster, &format!("client 0 import {file}")).exits(3).says(&["conclave export"]);
    }

    let receipts = r#"jq -r '"\(.key) --height \(.height) --index \(.index)"' all.jsonl |
        while read -r line; do client 0 receipt get $line --out r.json </dev/null; client 0 receipt verify r.json --genesis net/genesis.toml >&2; done"#;
    let proven = printed(&cluster, receipts);
    assert_eq!(
        (proven.lines().count(), proven.matches("acme deleted").count()),
        (7, 3),
        "{proven}"
    );

    let undo = "client 0 export t/ --at block:$(($(cat gone) - 1)) --out undo.jsonl; client 0 import undo.jsonl >&2; client 0 get t/ --prefix --print-value-only";
    assert_eq!(printed(&cluster, undo), "{\"amount\":300}\n{\"amount\":-20}\n=1+1\n");

    for (line, code, words) in [
        ("get t/a --at 01/02/2026", 128, "write 2026-02-01 or 2026-01-02"),
        ("get t/a --at $(date -u -d '1 hour' +%F)", 1, "has not reached"),
        ("get t/a --at 2001-01-01", 1, "the ledger begins at"),
        ("get t/a --at block:999999", 1, "the ledger ends at block"),
        ("get t/a --zone UTC", 3, "need --at"),
        ("history t/a --zone UTC", 3, "needs a period"),
        ("history t/ --prefix --since block:5 --until block:4", 3, "before it begins"),
        ("history t/ --prefix --since 2020-02-01 --until 2020-01-01", 3, "before it begins"),
    ] {
        assert_eq!(sh(&cluster, &format!("client 0 {line}")).exits(code).says(&[words]).stdout, "");
    }
}

#[test]
fn a_replica_with_an_altered_block_is_named_and_never_believed_alone() {
    let mut cluster = Cluster::start_with(&Setup::tendermint());
    sh(&cluster, STORY).succeeds();
    cluster.wait_settled(cluster.height());
    cluster.nodes[0].stop();
    sh(&cluster, "conclave-traitor alter --home net/node0 $(cat first) :-20 :-99").succeeds();
    cluster.nodes[0].start();
    cluster.wait_ready();
    cluster.nodes[3].stop();
    wait::until("the liar to be among the first that are asked", || {
        let read = sh(&cluster, "client 1 get t/ --prefix --at block:$(cat first)").succeeds();
        assert_eq!(read.stdout, FIRST);
        read.stderr.contains("left out or invented a change").then_some(()).ok_or(read.stderr)
    });
    cluster.nodes[2].stop();
    let failed =
        sh(&cluster, "client 1 export t/ --at block:$(cat first) --out t.csv --timeout 3s")
            .exits(2);
    failed.says(&["disagree", "--archive"]);
    assert!(!cluster.scratch("t.csv").exists());
}

#[test]
fn what_the_voters_have_pruned_is_an_error_and_an_observer_or_an_archive_has_it() {
    let mut observer = 0;
    let mut cluster = pruning_after(Setup::default(), |cluster| {
        observer = cluster.admit(&["--observer"]);
        sh(cluster, STORY).succeeds();
    });
    name_archive(&cluster, 0, "../../archive");
    sh(&cluster, "conclave-node archive init --home net/node0").succeeds();
    cluster.start_all();
    cluster.wait_ready();
    let (load, written) = (Workload::start(cluster.client_home(1), "load", 2), cluster.height());
    cluster.voters.iter().for_each(|id| wait_for_floor_above(&cluster.nodes[*id], written));
    assert!(load.finish().failed.is_empty());
    for line in
        ["get t/a --at block:$(cat first)", "export t/ --at now --out t.csv", "history t/ --prefix"]
    {
        let failed = sh(&cluster, &format!("client 1 {line}")).exits(1);
        assert_eq!(
            failed.says(&["has pruned the blocks below", "--archive URL", "--observer ID"]).stdout,
            ""
        );
    }
    for line in ["export t/", "history t/ --prefix --since $(cat between)"] {
        let failed = sh(&cluster, &format!("client 1 {line} --proof x.extract")).exits(1);
        assert!(
            !failed
                .says(&["cannot make an extract", "has pruned the blocks below"])
                .stderr
                .contains("--archive")
        );
    }
    let (_gateway, address) = crate::invoices::gateway(&cluster, 0, "127.0.0.1:0");
    let (status, body) = http::get(address, "/conclave/v1/keys?key=u/other").expect("a response");
    assert!(status == 200 && body.contains(r#""value":"1""#), "the present needs no block: {body}");
    let height = cluster.height();
    wait::until("the observer to catch up", || {
        let read =
            sh(&cluster, &format!("client 1 get t/a --at block:{height} --observer {observer}"));
        (read.code == 0).then_some(()).ok_or(read.stderr)
    });
    assert_story(&cluster, &format!("--observer {observer}"));
    sh(&cluster, &format!("client 1 history t/ --prefix --observer {observer}"))
        .says(&["warning: the observer's last block"]);
    if let Some(postgres) = Postgres::start() {
        let mirror = format!("client 1 mirror t/ --history --no-follow --to '{}'", postgres.url());
        sh(&cluster, &mirror).exits(1).says(&["has pruned", "--observer ID"]);
        sh(&cluster, &format!("{mirror} --observer {observer}")).succeeds();
        assert_eq!(postgres.sql("SELECT count(*) FROM t_history"), "7");
    }

    wait_archived(&cluster.nodes[0], height);
    let lines = "--layout jsonl --out - | jq -c '[.key, .value, .version, .mod_revision]'";
    let present = printed(&cluster, &format!("client 1 export '' {lines}"));
    cluster.stop_all();
    assert_story(&cluster, "--archive archive");
    assert_eq!(
        printed(
            &cluster,
            &format!(
                "conclave export '' --at now --archive archive --genesis net/genesis.toml {lines}"
            )
        ),
        present
    );
    let authors = "client 1 export u/ --at now --archive archive --layout jsonl --out - | jq -c '.written | [.organization != null, .time != null]'";
    assert_eq!(printed(&cluster, authors), "[true,true]\n");
    sh(&cluster, "client 1 get t/a --at 2999-01-01 --archive archive")
        .exits(1)
        .says(&["the archive ends with block"]);
    let holed = "rm $(ls archive/blocks/*/*.segment | sed -n 2p); client 1 history t/ --prefix --archive archive";
    assert_eq!(sh(&cluster, holed).exits(1).says(&[".segment is missing"]).stdout, "");
}

#[test]
fn an_archive_of_raft_names_a_later_client_and_the_end_of_a_lease() {
    let mut cluster =
        Cluster::start_with(&Setup::raft().limit("checkpoint_interval", 16).limit("window", 32));
    cluster.wait_owned();
    cluster.stop_all();
    name_archive(&cluster, 0, "../../archive");
    sh(&cluster, "conclave-node archive init --home net/node0").succeeds();
    cluster.start_all();
    cluster.wait_ready();
    let script = "join shop acme; owner 0 clients add shop/client.join --role writer --prefix ''
        lease=$(conclave --home shop lease grant 2 -w json | jq -r .lease); conclave --home shop put t/a 1 --lease $lease
        while [ -n \"$(client 0 get t/a)\" ]; do sleep 0.2; done";
    sh(&cluster, script).succeeds();
    wait_archived(&cluster.nodes[0], cluster.height());
    for options in ["", "--archive archive"] {
        assert_eq!(
            printed(&cluster, &format!("client 0 history t/a --since block:1 {options} {SUMMARY}")),
            "t/a acme put\nt/a null expiry\n"
        );
    }
}

#[test]
fn old_sealed_values_are_opened_only_for_their_readers() {
    let cluster = sealed::start(Setup::default());
    sh(&cluster, "client 0 put deals/1 31415926 -w json | jq .height >first; client 0 del deals/1")
        .succeeds();
    for (line, is_open) in [
        ("1 get deals/1 --at block:$(cat first)", true),
        ("2 get deals/ --prefix --at block:$(cat first)", false),
        ("1 history deals/ --prefix", false),
        ("1 history deals/ --prefix --decrypt", true),
        ("2 history deals/ --prefix --decrypt", false),
        ("1 export deals/ --at block:$(cat first) --layout csv --out -", false),
    ] {
        let text = printed(&cluster, &format!("client {line}"));
        assert_eq!(
            (text.contains("31415926"), text.contains("(sealed)")),
            (is_open, !is_open),
            "{line}"
        );
    }
    assert_eq!(
        sh(&cluster, "client 2 get deals/1 --at block:$(cat first) || echo refused").stdout,
        "refused\n"
    );
    let undo = "client 1 export deals/ --at block:$(cat first) --decrypt --out undo.jsonl; stat -c %a undo.jsonl
        client 1 import undo.jsonl >&2; client 0 get deals/1 --print-value-only; client 2 get deals/ --prefix --print-value-only";
    assert_eq!(printed(&cluster, undo), "600\n31415926\n(sealed)\n");
}

#[test]
fn an_envelope_outside_all_seals_is_a_plain_value_in_the_past_too() {
    let cluster = sealed::start(Setup::default());
    let script = "client 0 put deals/7 410; client 0 export deals/ --layout jsonl --out - | jq -r .value_base64 | base64 -d >envelope
        at=block:$(client 2 put t/copy -w json <envelope | jq .height); client 2 del t/copy
        client 0 get t/copy --at $at --out got; cmp got envelope
        client 0 export t/ --at $at --decrypt --out undo.jsonl; client 2 import undo.jsonl
        client 0 get t/copy --out again; cmp again envelope";
    sh(&cluster, script).succeeds();
    for line in ["history t/ --prefix -w json", "get t/ --prefix --at now --keys-only -w json"] {
        let text = printed(&cluster, &format!("client 0 {line}"));
        assert!(!text.contains("\"sealed\""), "{text}");
    }
    let Some(postgres) = Postgres::start() else { return };
    for (option, table) in [("", "t"), ("--history", "t_history")] {
        printed(
            &cluster,
            &format!("client 0 mirror t/ {option} --no-follow --to '{}'", postgres.url()),
        );
        assert_eq!(postgres.sql(&format!("SELECT count(incomplete) FROM {table}")), "0");
    }
}

#[test]
fn reads_of_the_present_add_no_block() {
    const ROUNDS: u64 = 10;
    let cluster = Cluster::start();
    cluster.wait_owned();
    sh(&cluster, STORY).succeeds();
    let (_gateway, address) = crate::invoices::gateway(&cluster, 0, "127.0.0.1:0");
    let routes = [
        "keys?key=u/other",
        "keys?prefix=u/",
        "keys?key=u/other&at=now",
        "changes?prefix=u/",
        "applications",
    ];
    let routes = routes.map(|it| format!("curl -sSf 'http://{address}/conclave/v1/{it}'"));
    let commands = [
        "get u/other",
        "get u/other --at now",
        "history u/ --prefix",
        "applications",
        "members",
        "organizations",
        "limits",
    ];
    for read in routes.into_iter().chain(commands.map(|it| format!("client 1 {it}"))) {
        let before = cluster.height();
        sh(&cluster, &format!("for _ in $(seq {ROUNDS}); do {read}; done")).succeeds();
        // A checkpoint adds blocks, and so does a read whose quorum is slow.
        assert!(cluster.height() < before + ROUNDS, "{read}");
    }
}

#[test]
fn a_cluster_that_has_not_switched_still_serves_its_keys_over_http() {
    let cluster = Cluster::start_with(&Setup::raft().unswitched());
    cluster.conclave(0, &["put", "a", "1"]).succeeds();
    let (_gateway, address) = crate::invoices::gateway(&cluster, 0, "127.0.0.1:0");
    let (status, body) = http::get(address, "/conclave/v1/keys?key=a").expect("a response");
    assert!(status == 200 && body.contains(r#""value":"1""#), "{body}");
}

#[test]
fn http_pages_through_one_state_and_decodes_events() {
    let cluster = crate::invoices::start(Setup::default());
    let register = crate::invoices::drafts(0..5, 1 << 50);
    cluster.conclave(0, &["call", "invoices", &register]).succeeds();
    let (_gateway, address) = crate::invoices::gateway(&cluster, 0, "127.0.0.1:0");
    let get = |path: &str| http::get(address, &format!("/conclave/v1/{path}")).expect("a response");
    let pages = |path: &str, field: &str, between: &dyn Fn()| {
        let (mut all, mut after) = (Vec::new(), String::new());
        loop {
            let (status, body) = get(&format!("{path}&limit=2{after}"));
            assert_eq!(status, 200, "{body}");
            let page: Value = body.parse().expect("JSON");
            all.extend(page[field].as_array().expect("a list").clone());
            let Some(next) = page["next"].as_str() else { return all };
            after = format!("&after={next}");
            between();
        }
    };
    let accept = || drop(cluster.conclave(1, &["call", "invoices", r#"{"accept":["acme/4"]}"#]));
    let rows = pages("keys?prefix=invoices/inv/rows/&at=now", "entries", &accept);
    assert_eq!(Vec::from_iter(rows.iter().map(|it| it["version"].clone())), [1; 5]);
    let add = || drop(cluster.conclave(0, &["put", "plain/9", "late"]).succeeds());
    sh(&cluster, "for key in 1 2 3 4; do client 0 put plain/$key $key; done").succeeds();
    let present = pages("keys?prefix=plain/", "entries", &add);
    let mut past = pages("keys?prefix=plain/&at=now", "entries", &|| {});
    assert_eq!(past.pop().expect("a row")["value"], "late");
    for row in &mut past {
        row.as_object_mut().and_then(|it| it.remove("written")).expect("an author");
    }
    assert_eq!((present.len(), &present), (4, &past));
    let first: Value = get("keys?prefix=plain/&limit=1").1.parse().expect("JSON");
    let after = first["next"].as_str().expect("a cursor");
    assert_eq!(get(&format!("keys?prefix=other/&after={after}")).0, 400);
    sh(
        &cluster,
        "client 0 put plain/1 new; client 0 compact $(client 0 get plain/1 -w json | jq .revision)",
    )
    .succeeds();
    assert_eq!(get(&format!("keys?prefix=plain/&after={after}")).0, 409);
    let changes =
        pages("changes?prefix=invoices.events/&since=2020-01-01T00:00+01:00", "changes", &|| {});
    let events = Vec::from_iter(changes.iter().filter(|it| it["event"].is_string()));
    let last = events.last().expect("events");
    assert_eq!(
        ["event", "value", "organization", "application"].map(|it| last[it].as_str()),
        ["accepted", r#"["acme/4",null]"#, "globex", "invoices"].map(Some)
    );
    assert!(
        events[0]["proposal"].is_string() && events[0]["organization"].is_null(),
        "{}",
        events[0]
    );
    assert_eq!(get(&format!("receipts/{}/{}", last["height"], last["index"])).0, 200);
    for (path, status) in [
        ("keys?key=a&at=1/2/2026", 400),
        ("keys?at=now", 400),
        ("keys?key=a&after=00", 400),
        ("changes?key=a&until=2999-01-01", 409),
    ] {
        assert_eq!(get(path).0, status, "{path}");
    }
}
