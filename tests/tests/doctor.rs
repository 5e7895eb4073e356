//! `conclave doctor` on clusters that have one fault after the other.

use conclave_protocol::protocols::EngineKind;
use conclave_tests::cluster::Cluster;
use conclave_tests::machine::{Machine, NO_SMALL_DISKS, has_small_disks};
use conclave_tests::node::Node;
use conclave_tests::proxy::{self, Link};
use conclave_tests::{Setup, binaries, command, skipped, wait};
use serde_json::Value;
use std::fs;
use std::time::{Duration, Instant};

/// Waits until the doctor finds this condition and says these words about it.
fn until_found(cluster: &Cluster, client: usize, condition: &str, words: &[&str]) {
    wait::until(&format!("the doctor to find '{condition}'"), || {
        let report = cluster.conclave(client, &["doctor", "-w", "json"]).json();
        let findings = report["findings"].as_array().cloned().unwrap_or_default();
        let said = |finding: &Value| format!("{} {}", finding["problem"], finding["advice"]);
        let is_it = |finding: &&Value| {
            finding["condition"] == condition
                && words.iter().all(|word| said(finding).contains(word))
        };
        findings.iter().find(is_it).map(drop).ok_or_else(|| report.to_string())
    });
}

#[test]
fn one_sentence_says_what_is_wrong_with_a_cluster() {
    let mut cluster = Cluster::start();
    cluster.wait_ready();
    let well = cluster.conclave(0, &["doctor"]).succeeds();
    let first = "Nothing is wrong: all 4 replicas reply and vote, and the cluster takes writes.\n";
    assert!(well.stdout.starts_with(first), "{}", well.stdout);

    cluster.nodes[2].kill();
    let impaired = cluster.conclave(0, &["doctor"]).exits(5);
    let first = impaired.stdout.lines().next().unwrap_or_default();
    assert!(first.starts_with("The cluster takes writes. No reply from"), "{first}");
    assert!(first.contains("(2)"), "{first}");

    cluster.nodes[1].kill();
    // The others notice only after a moment that a connection is gone.
    wait::until("the others to miss both", || {
        let told = cluster.conclave(0, &["doctor"]);
        let noticed = told.code == 2 && told.stdout.starts_with("Nothing can be written");
        noticed.then_some(()).ok_or(told.stdout)
    });
    let report = cluster.scratch("report.json");
    let report_name = report.to_string_lossy();
    let began = Instant::now();
    let lost = cluster.conclave(0, &["doctor", "-w", "json", "--bundle", &report_name]).exits(2);
    // It takes 1.6 s where nothing else runs.
    assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
    let findings = lost.json()["findings"].clone();
    assert_eq!(findings[0]["condition"], "no-quorum", "{findings}");
    let bundle = std::fs::read_to_string(&report).expect("the report was written");
    let bundle: Value = serde_json::from_str(&bundle).expect("the report is JSON");
    assert_eq!(bundle["findings"], findings);
    assert_eq!(bundle["replicas"].as_array().map(Vec::len), Some(4));
    // The doctor does not overwrite a report.
    cluster.conclave(0, &["doctor", "--bundle", &report_name]).exits(6);
}

#[test]
fn the_faults_of_machines_are_named_while_the_cluster_works() {
    let mut cluster = Cluster::generate(&Setup::default());
    let small = has_small_disks();
    let machines = [
        Machine::default(),
        Machine { socket_buffer: Some(425_984), ..Machine::default() },
        Machine { ahead_s: 6, ..Machine::default() },
        Machine { disk_mib: small.then_some(800), ..Machine::default() },
    ];
    for (machine, node) in machines.iter().zip(&mut cluster.nodes) {
        machine.start(node);
    }
    cluster.wait_ready();
    until_found(&cluster, 0, "clock", &["(2) is ", " s ahead"]);
    until_found(&cluster, 0, "socket-buffers", &["212992", "(1)", "rmem_max=8388608"]);
    if small {
        until_found(&cluster, 0, "disk-low", &["(3)"]);
    } else {
        skipped("the doctor on a nearly full disk", NO_SMALL_DISKS);
    }
    cluster.conclave(0, &["doctor"]).exits(5);
}

#[test]
fn a_replica_that_only_some_reach_is_named() {
    let mut cluster = Cluster::generate(&Setup::default());
    let proxies = proxy::before(&cluster);
    cluster.start_all();
    cluster.wait_ready();
    for (from, to) in [(1, 3), (3, 1), (0, 3), (3, 0)] {
        proxies.set(from, to, Link::CUT);
    }
    until_found(&cluster, 0, "partly-connected", &["(3) has no connection with", "(0)", "(1)"]);
    proxies.set_all(Link::GOOD);
    // One client's machine cannot reach a replica that all others reach.
    let settings = cluster.client_home(1).join("client.toml");
    let text = fs::read_to_string(&settings).expect("a client's home");
    let nowhere = cluster.network().host(60);
    fs::write(&settings, format!("{text}\n[addresses]\n2 = \"{nowhere}:27101\"\n"))
        .expect("a client's home");
    until_found(&cluster, 1, "replica-unreachable", &["(2)", "let this machine reach"]);
}

#[test]
fn nothing_can_be_written_with_one_replica_dead_and_another_cut_off() {
    for (protocol, replicas) in [(EngineKind::Pbft, 4), (EngineKind::Raft, 3)] {
        let mut cluster = Cluster::generate(&Setup { replicas, ..Setup::of(protocol.into()) });
        let proxies = proxy::before(&cluster);
        cluster.start_all();
        cluster.wait_ready();
        cluster.nodes[2].kill();
        for other in (0..replicas).filter(|other| *other != 1) {
            proxies.set(1, other, Link::CUT);
            proxies.set(other, 1, Link::CUT);
        }
        let told = wait::until("the doctor to notice both faults", || {
            let told = cluster.conclave(0, &["doctor"]).stdout;
            let noticed = told.starts_with("Nothing can be written")
                && told.contains("are connected to each other");
            if noticed { Ok(told) } else { Err(told) }
        });
        assert!(told.contains("No reply from") && told.contains("has no connection"), "{told}");
        assert!(!told.contains("may fail"), "{told}");
        cluster.conclave(0, &["status"]).exits(5).says(&["connected to each other"]);
        cluster.conclave(0, &["--timeout", "2s", "put", "k", "v"]).exits(2).says(&["doctor"]);
        proxies.set_all(Link::GOOD);
        wait::until("the doctor to see that writes are possible again", || {
            let report = cluster.conclave(0, &["doctor", "-w", "json"]).json();
            (report["takes_writes"] == true).then_some(()).ok_or_else(|| report.to_string())
        });
        cluster.conclave(0, &["--timeout", "60s", "put", "k", "v"]).succeeds();
    }
}

#[test]
fn a_replica_with_another_key_or_genesis_is_told_from_a_dead_one() {
    let mut cluster = Cluster::start();
    cluster.nodes[3].kill();
    let (base, http) = (cluster.scratch("other"), cluster.nodes[3].http);
    let hosts = (0..4).map(|i| cluster.network().host(i).to_string()).collect::<Vec<_>>().join(",");
    let out = base.to_string_lossy();
    let words = ["testnet", "--hosts", &hosts, "--base-port", "27100", "--out", &out];
    command::run(&binaries::conclave_node(), words).succeeds();
    let mut foreign = Node::new(base.join("node3"), http);
    foreign.start();
    until_found(&cluster, 0, "replica-differs", &["(3) does not match", "does not have the key"]);
    foreign.kill();

    // This replica has the right key, and a genesis that somebody changed.
    let genesis = cluster.scratch("changed.toml");
    let text = fs::read_to_string(cluster.genesis()).expect("testnet wrote the genesis");
    fs::write(&genesis, text.replacen("name = \"", "name = \"other-", 1)).expect("our own file");
    let (home, key) = (cluster.scratch("changed"), cluster.nodes[3].home.join("key"));
    let [genesis, home_name, key] = [&genesis, &home, &key].map(|path| path.to_string_lossy());
    let http_name = http.to_string();
    let words = [
        "init",
        "--http-address",
        &http_name,
        "--new-cluster",
        "--make-owner",
        "--genesis",
        &genesis,
        "--home",
        &home_name,
        "--key",
        &key,
    ];
    command::run(&binaries::conclave_node(), words).succeeds();
    let mut changed = Node::new(home, http);
    changed.start();
    until_found(
        &cluster,
        0,
        "replica-differs",
        &["(3) does not match", "compare the genesis files"],
    );
    // A client that has another genesis than the replicas is told so.
    let stranger = base.join("client0");
    let words = ["--home", &stranger.to_string_lossy(), "doctor"];
    let told = command::run(&binaries::conclave(), words).exits(2).stdout;
    assert!(told.starts_with("Nothing can be written from here: this client and"), "{told}");
}
