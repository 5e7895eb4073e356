//! `conclave bench --compare` and the program behind `make compare`, with very short runs.
#![allow(clippy::unwrap_used, reason = "a test that cannot read the program's files fails")]

use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::{binaries, skipped, wait};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(300);

/// Runs the program after these assignments to its environment.
fn compare(environment: &[&str], out: &Path, options: &str) -> CommandOutcome {
    let program = binaries::conclave().with_file_name("conclave-compare");
    let mut words = environment.to_vec();
    words.extend([program.to_str().unwrap(), "--out", out.to_str().unwrap()]);
    words.extend(options.split(' '));
    command::run_with_input(Path::new("env"), words, "", LIMIT)
}

fn rows(out: &Path) -> Value {
    let table: Value =
        serde_json::from_slice(&std::fs::read(out.join("table.json")).unwrap()).unwrap();
    table["rows"].clone()
}

const SHORT: &str = "--rounds 1 --warm-up 0s --duration 1s";

#[test]
fn without_etcd_a_row_has_one_side_and_the_saved_figures_give_the_same_table_and_plot() {
    let (out, again) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let options = format!("{SHORT} --only puts,replicas-plot --replicas 4");
    let table = compare(&["PATH=/nonexistent"], out.path(), &options).succeeds().stdout;
    assert!(table.contains("etcd is not installed"), "{table}");
    let row = &rows(out.path())[0];
    assert!(row["first"]["median"].as_f64() > Some(0.0) && row["ratio"].is_null(), "{row}");

    let from = format!("--from {}", out.path().join("figures.json").display());
    assert_eq!(compare(&[], again.path(), &from).succeeds().stdout, table);
    let plot = |out: &TempDir| std::fs::read_to_string(out.path().join("replicas.svg")).unwrap();
    assert_eq!(plot(&again), plot(&out));
}

#[test]
fn another_build_is_one_more_side() {
    let (out, programs) = (TempDir::new().unwrap(), binaries::conclave().with_file_name(""));
    let options =
        |baseline: &Path| format!("{SHORT} --only one-client --baseline {}", baseline.display());
    compare(&[], out.path(), &options(out.path())).exits(6).says(&["cannot run"]);
    // The other build is this one, behind scripts that note how they are called.
    let wrap = r#"cd "$0"; for it in conclave conclave-node; do
        printf '#!/bin/sh\n: >"$0.$1"; exec "%s" "$@"' "$1/$it" >$it; chmod +x $it; done"#;
    command::run(
        Path::new("sh"),
        ["-ec", wrap, out.path().to_str().unwrap(), programs.to_str().unwrap()],
    )
    .succeeds();
    let table = compare(&["PATH=/nonexistent"], out.path(), &options(out.path())).succeeds().stdout;
    assert!(
        ["conclave.bench", "conclave-node.start"].iter().all(|it| out.path().join(it).exists())
    );
    assert!(rows(out.path())[1]["ratio"]["median"].as_f64() > Some(0.0), "{table}");
    assert!(table.contains("| PBFT on 4 replicas, 1 client, baseline |"), "{table}");
}

#[test]
fn a_turn_of_bench_has_a_step_for_each_number_of_clients_and_an_outage() {
    let arguments = format!("bench --compare raft,raft --clients 2 {SHORT} -w json");
    let ended = command::run_with_input(&binaries::conclave(), arguments.split(' '), "", LIMIT);
    let report = ended.succeeds().json();
    assert!(report["summary"][0]["ratio"]["median"].as_f64() > Some(0.0), "{report}");
    for side in 0..2 {
        let turn = &report["comparison"]["turns"][side];
        let clients =
            [&turn["steps"][0], &turn["steps"][1], &turn["degraded"]].map(|it| &it["clients"]);
        assert_eq!(clients, [1, 2, 2], "{turn}");
        assert_eq!(turn["side"], side);
        assert!(turn["outage"]["pause_ms"].as_f64() > Some(0.0), "{turn}");
        assert!(turn["steps"][1]["per_operation"]["bytes"].as_f64() > Some(512.0), "{turn}");
    }
}

#[test]
fn a_comparison_takes_calls_with_secret_fields_at_a_rate_and_shows_separate_keys() {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/modules/invoices.wasm");
    let bench = |options: String| {
        let line = format!(
            "bench --compare raft,raft --clients 3 --identities 2 --rate 20 {SHORT} -w json {options}"
        );
        command::run_with_input(&binaries::conclave(), line.split(' '), "", LIMIT)
    };
    let deployed =
        format!(r#"--module {} --setup {{"banks":["acme"]}} --call invoices"#, module.display());
    let report = bench(format!(r#"{deployed} {{"migrate":{{n}}}}"#)).succeeds().json();
    assert_eq!(report["summary"][2]["figure"], "calls per second with 2 separate keys");
    assert_eq!(report["comparison"]["turns"][0]["separate"]["operations"], 20);
    let bid = format!(r#"{deployed} {{"bid":{{"id":"globex/{{n}}","rate":150}}}}"#);
    bench(bid.clone()).exits(4).says(&["add --wrap rate"]);
    // A new cluster has no invoice, which the module finds only after it has checked the envelope's subject.
    bench(format!("{bid} --wrap rate --about globex/{{n}} --sealed-for globex"))
        .exits(4)
        .says(&["globex/0"]);
    bench("--call invoices {}".to_owned()).exits(3).says(&["--module"]);
}

#[test]
fn a_load_that_is_refused_leaves_an_earlier_history_alone() {
    let out = TempDir::new().unwrap();
    let file = out.path().join("history");
    std::fs::write(&file, "earlier").unwrap();
    let line = format!("bench --compare raft,raft --size 99999999 --history {}", file.display());
    command::run_with_input(&binaries::conclave(), line.split(' '), "", LIMIT).exits(3);
    assert_eq!(std::fs::read_to_string(file).unwrap(), "earlier");
}

#[test]
fn with_etcd_each_kind_of_request_has_a_ratio() {
    if std::process::Command::new("etcd").arg("--version").output().is_err() {
        return skipped("the comparison with etcd", "etcd is not installed");
    }
    let out = TempDir::new().unwrap();
    // On a busy machine etcd may change its leader, which fails a run.
    wait::until_within(LIMIT, "a comparison in which no run fails", || {
        let ended = compare(&[], out.path(), &format!("{SHORT} --only transactions,reads"));
        if ended.code == 0 { Ok(()) } else { Err(ended.stderr) }
    });
    let rows = rows(out.path());
    assert!((0..2).all(|row| rows[row]["ratio"]["median"].as_f64() > Some(0.0)), "{rows}");
}

#[test]
fn with_cometbft_each_of_its_rows_has_a_ratio() {
    if std::process::Command::new("cometbft").arg("version").output().is_err() {
        return skipped("the comparison with CometBFT", "cometbft is not installed");
    }
    let out = TempDir::new().unwrap();
    compare(&[], out.path(), "--rounds 1 --duration 2s --only cometbft").succeeds();
    let rows = rows(out.path());
    assert!((0..8).all(|row| rows[row]["ratio"]["median"].as_f64() > Some(0.0)), "{rows}");
}

#[test]
fn between_distant_hosts_each_message_of_a_write_takes_its_time() {
    let out = TempDir::new().unwrap();
    compare(&[], out.path(), "--rounds 1 --duration 2s --only distant").succeeds();
    let rows = rows(out.path());
    // Request, reply, and three phases with PBFT or a round trip with Raft.
    for (row, messages) in [(1, 5.0), (7, 4.0)] {
        assert!(rows[row]["first"]["median"].as_f64() > Some(messages * 25.0), "{rows}");
        match rows[row]["second"]["median"].as_f64() {
            Some(latency_ms) => assert!(latency_ms > messages * 25.0, "{rows}"),
            None => skipped("a distant side", "etcd or cometbft is not installed"),
        }
    }
}

#[test]
fn a_ledger_grows_with_random_keys_and_starts_again_after_a_kill() {
    let out = TempDir::new().unwrap();
    let options = format!("{SHORT} --only growth-plot --growth-keys 1");
    let table = compare(&["PATH=/nonexistent"], out.path(), &options).succeeds().stdout;
    assert!(table.contains("with random keys"), "{table}");
    let figures = std::fs::read(out.path().join("figures.json")).unwrap();
    let growth = &serde_json::from_slice::<Value>(&figures).unwrap()["growth"][0];
    assert!(growth["memory_bytes"].as_u64() > Some(1 << 20), "{growth}");
    assert!(growth["restart_s"].as_f64() > Some(0.0), "{growth}");
}

#[test]
fn on_limited_links_a_leader_sends_no_more_than_its_uplink_carries() {
    let probe =
        ["--map-root-user", "--net", "/usr/sbin/tc", "qdisc", "add", "dev", "lo", "root", "htb"];
    if !std::process::Command::new("unshare").args(probe).status().is_ok_and(|it| it.success()) {
        return skipped("the comparison on limited links", "it needs tc and user namespaces");
    }
    let out = TempDir::new().unwrap();
    compare(&[], out.path(), "--rounds 1 --warm-up 500ms --duration 1s --only links --members 4")
        .succeeds();
    // Each value of 512 bytes leaves the leader three times.
    let (rows, most) = (rows(out.path()), 10e6 / 8.0 / 512.0 / 3.0);
    for row in 2..4 {
        let rate = rows[row]["first"]["median"].as_f64();
        assert!(rate > Some(0.0) && rate < Some(1.2 * most), "{rows}");
    }
    assert!(std::fs::read_to_string(out.path().join("links.svg")).unwrap().contains("Tendermint"));
}

#[test]
fn a_rolling_restart_loses_no_put() {
    let out = TempDir::new().unwrap();
    compare(&["PATH=/nonexistent"], out.path(), "--rounds 1 --only restarts").succeeds();
    let rows = rows(out.path());
    assert!((0..4).all(|row| rows[row]["first"]["median"].as_f64() > Some(0.0)), "{rows}");
}
