//! No way to write or to compare lets a sealed value reach a replica.

use conclave_tests::{Cluster, Setup, http};
use data_encoding::BASE64;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

use super::{deals, gateway, save, start};

const SECRET: &str = "marker-that-is-sealed";
const PUBLIC: &str = "marker-that-is-plain";

#[test]
fn no_way_to_write_or_compare_shows_a_value_to_a_replica() {
    for setup in [Setup::default(), Setup::tendermint(), Setup::raft()] {
        // The progress key of this client's imports is sealed too.
        let roles = vec![(1, "writer", "deals/")];
        let mut cluster = start(Setup { roles, ..setup.limit("value_bytes_max", 4096) });
        commands(&cluster);
        imports(&cluster);
        etcd_routes(&cluster);
        recovery(&cluster);
        cluster.conclave(0, &["put", "open/1", PUBLIC, "--public"]).succeeds();
        cluster.wait_settled(1);
        cluster.stop_all();
        for node in &cluster.nodes {
            // Tables are compressed, so the blocks are searched as well as the files.
            let blocks = node.ledger("export", &[]).succeeds().stdout;
            assert!(blocks.contains(PUBLIC) && contains(&node.home, PUBLIC), "the search works");
            assert!(!blocks.contains(SECRET) && !contains(&node.home, SECRET));
            assert!(!node.log_text().contains(SECRET));
        }
    }
}

fn commands(cluster: &Cluster) {
    let run = |words: &[&str]| cluster.conclave(0, words);
    let txn = |script: String| cluster.conclave_with_input(0, &["txn"], &script);
    let other = format!("{SECRET}-2");
    run(&["put", "deals/1", SECRET]).succeeds();
    assert_eq!(run(&["cas", "deals/1", &other, &other]).exits(1).stdout.trim(), SECRET);
    run(&["cas", "deals/1", SECRET, &other]).succeeds();
    run(&["cas", "deals/2", SECRET, "--absent"]).succeeds();
    let granted = run(&["lease", "grant", "600"]).succeeds().stdout;
    let lease = granted.split(' ').nth(1).expect("an id");
    run(&["put", "deals/3", SECRET, "--lease", lease]).succeeds();
    for compare in ["version", "revision"] {
        let script = format!(
            "{compare}(\"deals/1\") = \"0\"\n\nput deals/4 {other}\n\nput deals/4 {SECRET}\nget deals/1\n"
        );
        assert_eq!(txn(script).succeeds().stdout, format!("FAILURE\n\nOK\n\ndeals/1\n{other}\n"));
    }
    assert_eq!(deals(cluster, 1), [&other, SECRET, SECRET, SECRET].join(" "));
    assert_eq!(deals(cluster, 2), ["(sealed)"; 4].join(" "));
    let history = cluster.conclave(1, &["history", "deals/1", "-w", "json"]).succeeds().json();
    let first = &history["versions"][1];
    assert_eq!(
        [&first["value"], &first["sealed"], &first["readable"]],
        [&json!(SECRET), &json!(true), &json!(true)]
    );

    let refused = [
        (txn(format!("value(\"deals/1\") = \"{SECRET}\"\n\n\n")), "cannot compare"),
        (run(&["put", "deals/5", &SECRET.repeat(190)]), "once sealed"),
        (
            run(&["put", "deals/5", "--escapes", &format!("\\x00sealed1{SECRET}")]),
            "like an envelope",
        ),
        (cluster.conclave(2, &["put", "deals/5", SECRET]), "has no encryption key"),
        (cluster.conclave(2, &["cas", "deals/1", SECRET, SECRET]), "has no encryption key"),
        (cluster.conclave(2, &["get", "deals/1"]), "has no encryption key"),
    ];
    for (outcome, cause) in refused {
        assert_eq!(outcome.exits(3).says(&[cause]).stderr.lines().count(), 1);
    }
    // The replicas refuse this one, and it stays in its block.
    let beyond = format!("\nput deals/5 {SECRET}\nput elsewhere 1\n\n");
    cluster.conclave_with_input(1, &["txn"], &beyond).exits(4);
}

fn imports(cluster: &Cluster) {
    let lines = |count| {
        String::from_iter(
            (0..count).map(|at| format!("{{\"key\":\"i{at}\",\"value\":\"{SECRET}\"}}\n")),
        )
    };
    for (client, prefix) in [(0, "deals/a"), (1, "deals/b")] {
        for (count, imported) in [(25, 25), (30, 5)] {
            let file = save(cluster, "deals.jsonl", &lines(count));
            let words =
                ["import", &file, "--prefix", prefix, "--batch", "2", "--resume", "-w", "json"];
            assert_eq!(cluster.conclave(client, &words).succeeds().json()["imported"], imported);
        }
    }
    let export = cluster.conclave(1, &["get", "deals/b", "--prefix", "-w", "json"]).succeeds();
    assert_eq!(export.json()["entries"][29]["value"], SECRET);
    let file = save(cluster, "export.json", &export.stdout);
    let plain = save(cluster, "plain.jsonl", &lines(1));
    cluster
        .conclave(0, &["import", &plain, "--prefix", "deals"])
        .exits(3)
        .says(&["lacks the last character"]);
    cluster.conclave(0, &["import", &file, "--prefix", "copy/"]).exits(3).says(&["was sealed"]);
    cluster.conclave(0, &["import", &file, "--prefix", "deals/copy/"]).succeeds();
}

fn etcd_routes(cluster: &Cluster) {
    let [(_own, own), (_other, other)] = [0, 2].map(|client| gateway(cluster, client));
    let post = |address, route: &str, request: &Value| {
        http::post(address, &format!("/v3/kv/{route}"), &request.to_string()).expect("a response")
    };
    let [key, value] = ["deals/etcd", SECRET].map(|it| BASE64.encode(it.as_bytes()));
    let put = json!({"key": key, "value": value, "prev_kv": true});
    assert_eq!(post(own, "put", &put).0, 200);
    let nested = json!({"success": [{"request_txn": {"success": [{"request_put": put}]}}]});
    for (route, request) in [("txn", &nested), ("range", &json!({"key": key}))] {
        assert!(post(own, route, request).1.contains(&value), "{route} decrypts");
    }
    let compare = json!({"compare": [{"key": key, "target": "VALUE", "value": value}]});
    for (address, route, request, cause) in [
        (own, "txn", &json!({"failure": [{"request_txn": compare}]}), "cannot compare"),
        (
            own,
            "range",
            &json!({"key": key, "sort_target": "VALUE", "sort_order": "ASCEND"}),
            "cannot sort",
        ),
        (other, "put", &put, "has no encryption key"),
    ] {
        let (status, body) = post(address, route, request);
        assert!(status == 400 && body.contains(cause), "{status} {body}");
    }
}

/// The prefix is sealed after the vote, which would have refused the file.
fn recovery(cluster: &Cluster) {
    let file =
        save(cluster, "state.jsonl", &format!("{{\"key\":\"late/1\",\"value\":\"{SECRET}\"}}\n"));
    let proposal = cluster.owner(0, &["propose", "recover", &file]).succeeds().stdout;
    for owner in 1..cluster.nodes.len() - 1 {
        cluster.owner(owner, &["approve", proposal.trim(), "--state", &file]).succeeds();
    }
    cluster.owner(0, &["sealed", "create", "late/"]).succeeds();
    cluster.owner(1, &["recover", &file]).exits(3).says(&["not encrypted"]);
}

/// Whether any file below a directory has this text.
pub(crate) fn contains(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| contains(&entry.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(text)),
    }
}
