//! `conclave bench --compare --scenario`, with short runs.
#![allow(clippy::unwrap_used, reason = "a test that cannot read the program's files fails")]

use conclave_client::cli::for_demo::connect_sites;
use conclave_config::scenario::Scenario;
use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::hosts::Network;
use conclave_tests::proxy::{Link, Proxies, behind};
use conclave_tests::{binaries, wait};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const CONSORTIUM: &str = r#"title = "<Four> & more"
seconds = 14
sites = [{ name = "near" }, { name = "far", mbit_per_second = 50, round_trip_ms = { near = 80 } }]
members = [{ name = "bank", site = "near" }, { name = "shop", site = "near" }, { name = "audit", site = "near" }, { name = "mill", site = "far" }]
clients = [{ member = "bank", keys = 2, rate = 10 }, { member = "mill", rate = 10 }]
application = { name = "invoices", module = "MODULE", setup = '{"banks":["bank"]}' }
load = [{ puts = 2 }, { reads = 1 }, { receipts = 1 }, { calls = 2, by = "mill", steps = [
    { json = '{"register":[{"number":{n},"buyer":"bank","amount":1,"due_ms":4102444800000,"document":"DOCUMENT"}]}' },
    { by = "bank", json = '{"accept":["mill/{n}"]}' },
    { by = "bank", json = '{"bid":{"id":"mill/{n}","rate":150}}', wrap = ["rate"], about = "mill/{n}", sealed_for = ["mill"] },
] }]
events = [EVENTS]
"#;

fn example(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples").join(path)
}

fn compare(protocols: &str, file: &str, out: &TempDir) -> CommandOutcome {
    let text = file.replace("MODULE", example("modules/invoices.wasm").to_str().unwrap());
    let (file, out) = (out.path().join("s.toml"), out.path().display());
    std::fs::write(&file, text.replace("DOCUMENT", &"0".repeat(64))).unwrap();
    let line = format!(
        "bench --compare {protocols} --scenario {} --warm-up 0s --duration 3s --out {out} -w json",
        file.display()
    );
    command::run_with_input(&binaries::conclave(), line.split(' '), "", Duration::from_secs(300))
}

/// The medians in the row of this figure.
fn row(report: &Value, figure: &str) -> Vec<f64> {
    let row = report["summary"].as_array().unwrap().iter().find(|it| it["figure"] == figure);
    serde_json::from_value(
        row.unwrap_or_else(|| panic!("no {figure}: {report}"))["medians"].clone(),
    )
    .unwrap()
}

#[test]
fn a_leader_that_lies_loses_writes_only_where_one_reply_is_trusted() {
    let out = TempDir::new().unwrap();
    let events = r#"{ second = 1, cut_off = "mill" }, { second = 3, returns = "mill" }, { second = 6, lies = "leader" }"#;
    let report =
        compare("pbft,raft", &CONSORTIUM.replace("EVENTS", events), &out).succeeds().json();
    let [lost, acknowledged] = ["of those, lost", "acknowledged writes"].map(|it| row(&report, it));
    assert!(lost[0] > 0.0 && lost[0] < acknowledged[0] && lost[1] == 0.0, "{}", report["answer"]);
    // Only a lie that was really told makes the backups wait for their timeout.
    assert!(
        row(&report, "pause ms from 6 s on, when the leader lies")[1] > 500.0,
        "{}",
        report["answer"]
    );
    assert!(row(&report, "p50 ms of a write in far").iter().all(|it| *it > 80.0), "{report}");
    let page = std::fs::read_to_string(out.path().join("index.html")).unwrap();
    let lost = format!(
        "Raft lost {} of its {} acknowledged writes, all of them after",
        lost[0], acknowledged[0]
    );
    let parts = [
        "<h1>&lt;Four&gt; &amp; more",
        &lost,
        "Throughput over time",
        ">mill is cut off<",
        "PBFT, in far",
        "All figures",
    ];
    assert!(parts.map(|it| page.find(it).expect(it)).is_sorted(), "{page}");
}

#[test]
fn a_crashed_leader_returns_and_a_lie_that_a_protocol_has_not_is_named() {
    let events = r#"{ second = 1, crashes = "leader" }, { second = 5, returns = "leader" }, { second = 9, lies = "shop", how = "silent" }"#;
    let report =
        compare("tendermint,zab", &CONSORTIUM.replace("EVENTS", events), &TempDir::new().unwrap())
            .succeeds()
            .json();
    assert_eq!(row(&report, "of those, lost"), [0.0; 2]);
    assert_eq!(
        report["answer"][2]
            .as_str()
            .unwrap()
            .matches("not tested against “shop lies (silent)” at 9 s")
            .count(),
        1,
        "{}",
        report["answer"]
    );
    for side in 0..2 {
        let run = &report["comparison"]["runs"][side][0];
        assert_eq!(run["struck"][0], run["struck"][1]);
        // With Tendermint the silent member leaves a quorum only if the crashed one is back.
        assert!(
            (11..14).any(|it| run["seconds"][it]["writes"]["operations"].as_u64() > Some(0)),
            "{run}"
        );
    }
}

#[test]
fn the_answer_says_when_writes_never_resume_and_which_events_did_not_come_about() {
    let events = r#"{ second = 0, lies = "mill" }, { second = 2, crashes = "leader" }, { second = 2, crashes = "leader" }, { second = 2, crashes = "shop" }"#;
    let file = CONSORTIUM.replace("EVENTS", events).replace("seconds = 14", "seconds = 5");
    let report = compare("pbft,paxos", &file, &TempDir::new().unwrap()).succeeds().json();
    let answer = report["answer"][2].as_str().unwrap();
    for words in [
        "lost none",
        "and did not resume",
        "More members failed at once than it survives",
        "not tested against “mill lies” at 0 s and “the leader crashes” at 2 s,",
    ] {
        assert_eq!(answer.matches(words).count(), 2, "{words}: {answer}");
    }
}

#[test]
fn a_write_waits_for_the_bandwidth_of_its_site_and_none_succeeds_while_a_majority_is_cut_off() {
    let file = r#"seconds = 6
sites = [{ name = "near" }, { name = "far", mbit_per_second = 2, round_trip_ms = { near = 2 } }]
members = [{ name = "a", site = "near" }, { name = "b", site = "near" }, { name = "c", site = "near" }]
clients = [{ member = "a", rate = 2 }, { member = "a", site = "far", rate = 1 }]
load = [{ puts = 1, bytes = 50000 }]
events = [{ second = 2, cut_off = "b" }, { second = 2, cut_off = "c" }]
"#;
    let report = compare("raft,paxos", file, &TempDir::new().unwrap()).succeeds().json();
    // 50 kB take 200 ms at 2 Mbit/s, less what the link lets through in a burst.
    assert!(row(&report, "p50 ms of a write in far").iter().all(|it| *it > 150.0), "{report}");
    let answer = report["answer"][2].as_str().unwrap();
    assert_eq!(answer.matches("and did not resume").count(), 2, "{answer}");
}

#[test]
fn a_call_that_the_module_refuses_is_a_mistake_in_its_line() {
    let file =
        CONSORTIUM.replace("EVENTS", "").replace(r#"{"accept":["mill/"#, r#"{"accept":["mil/"#);
    compare("raft,raft", &file, &TempDir::new().unwrap())
        .exits(3)
        .says(&["s.toml:9: this request fails"]);
}

#[test]
fn the_proxies_deliver_the_round_trips_of_the_file_within_a_tenth() {
    let scenario = Scenario::load(&example("scenarios/europe.toml"), &[], Some(&[])).unwrap();
    let (network, members) = (Network::take(), scenario.members.len());
    let fronts = Vec::from_iter((0..members).map(|id| SocketAddr::from((network.host(id), 27100))));
    let backs = Vec::from_iter(fronts.iter().copied().map(behind));
    let replicas = Vec::from_iter(backs.iter().map(|it| UdpSocket::bind(it).unwrap()));
    let proxies = Proxies::start(&fronts, backs.clone()).unwrap();
    let client = UdpSocket::bind((network.host(50), 0)).unwrap();
    let mut routes = Vec::new();
    for (to, member) in scenario.members.iter().enumerate() {
        routes.extend(
            scenario
                .members
                .iter()
                .zip(&replicas)
                .map(|(it, from)| (from, it.site, fronts[to], to, member.site)),
        );
        for site in 0..scenario.sites.len() {
            let front = proxies.relay_clients(
                [members + site, to],
                ((network.host(to), 0).into(), backs[to]),
                Link::GOOD,
            );
            routes.push((&client, site, front.unwrap(), to, member.site));
        }
    }
    connect_sites(&scenario, &proxies, &BTreeSet::new());
    for (from, here, front, to, there) in routes.into_iter().filter(|it| it.1 != it.4) {
        let expected = scenario.sites[here].round_trips[there];
        // A busy machine delays some packets, but none may be early.
        wait::until("a round trip in time", || {
            let start = Instant::now();
            from.send_to(&[0], front).unwrap();
            replicas[to].send_to(&[0], replicas[to].recv_from(&mut [0]).unwrap().1).unwrap();
            from.recv(&mut [0]).unwrap();
            let took = start.elapsed();
            assert!(took >= expected, "{took:?} for {expected:?}");
            if took <= expected.mul_f64(1.1) {
                Ok(())
            } else {
                Err(format!("{took:?} for {expected:?}"))
            }
        });
    }
}
