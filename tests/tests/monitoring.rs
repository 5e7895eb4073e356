//! Alerts and the dashboard ask for metrics that replicas export, and each alert fires for its cause.

use conclave_node::storage::Kind;
use conclave_tests::machine::{Machine, NO_SMALL_DISKS, has_small_disks};
use conclave_tests::node::Node;
use conclave_tests::prometheus::Prometheus;
use conclave_tests::traitor::Attack;
use conclave_tests::{Cluster, Setup, Workload, http, skipped, wait};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;

/// Returns the names of metrics in a text, such as `conclave_ready`.
fn samples(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("conclave_") || word.starts_with("process_")).collect()
}

#[test]
fn alerts_and_dashboard_use_only_metrics_that_replicas_export() {
    let mut cluster = Cluster::generate(&Setup::default());
    crate::archive::name_archive(&cluster, 0, "archive");
    cluster.start_all();
    cluster.wait_ready();
    cluster.conclave(0, &["put", "greeting", "hello"]).succeeds();
    let asked = [include_str!("../../ops/alerts.yml"), include_str!("../../ops/dashboard.json")];
    wait::until("every sample that is asked for", || {
        let mut missing: BTreeSet<&str> = asked.iter().flat_map(|text| samples(text)).collect();
        for node in &cluster.nodes {
            let (_, shown) = http::get(node.http, "/metrics")?;
            for sample in samples(&shown) {
                missing.remove(sample);
            }
        }
        if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?}")) }
    });
    cluster.wait_settled(1);
    let of = |name: &str| cluster.nodes[0].metric(name).expect("a number");
    let (_, shown) = http::get(cluster.nodes[0].http, "/metrics").expect("the metrics");
    let mut names = BTreeSet::new();
    for line in shown.lines().filter(|it| it.starts_with("# TYPE ")) {
        assert!(names.insert(line.split(' ').nth(2)), "declared twice: {line}");
    }
    assert_eq!([of("conclave_voters"), of("conclave_quorum")], [4.0, 3.0]);
    assert_eq!(of("conclave_peer_connected{peer=\"1\"}"), 1.0);
    assert!(of("conclave_peer_silent_seconds{peer=\"1\"}") < 60.0);
    assert!(of("conclave_request_outcomes_total{outcome=\"executed\"}") >= 1.0);
    assert!(of("conclave_disk_free_bytes") > 0.0 && of("conclave_data_bytes") > 0.0);
    assert_eq!(of("conclave_ledger_differs"), 0.0);
    cluster.conclave(1, &["put", "large", &"x".repeat(100_000)]).succeeds();
    cluster.wait_settled(cluster.height());
    let ordered = |name| of(&format!("conclave_ordered_bytes_total{{organization=\"{name}\"}}"));
    assert!(ordered("acme") < 50_000.0 && (100_000.0..150_000.0).contains(&ordered("globex")));
    let refused = "conclave_connections_refused_total{endpoint=\"clients\",reason=\"unknown_key\"}";
    assert_eq!(of(refused), 0.0);
    cluster.nodes[3].kill();
    wait::until("messages to a replica that is away to be counted", || {
        cluster.conclave(0, &["put", "greeting", "again"]).succeeds();
        let dropped = "conclave_frames_dropped_total{endpoint=\"peers\",reason=\"disconnected\"}";
        let count = cluster.nodes[0].metric(dropped)?;
        if count > 0.0 { Ok(()) } else { Err(count.to_string()) }
    });
}

#[test]
fn a_voter_that_is_connected_but_cannot_catch_up_is_not_available() {
    let mut cluster =
        Cluster::generate(&Setup::default().limit("checkpoint_interval", 8).limit("window", 16));
    let settings = "conclave-node independent --home net/node3; sed -i '1i keep_hours = 0.0003\\nsnapshot_after_mb = 0' net/node[012]/node.toml";
    crate::sealed::sh(&cluster, settings).succeeds();
    cluster.start_all();
    cluster.wait_ready();
    cluster.nodes[3].kill();
    let had = cluster.nodes[0].status_number("height").expect("a height");
    wait::until("the next blocks to be pruned", || {
        cluster.conclave(0, &["put", "k", "v"]);
        let floors: Result<Vec<_>, _> =
            cluster.nodes[..3].iter().map(|it| it.status_number("floor")).collect();
        floors?.iter().all(|floor| *floor > had + 32).then_some(()).ok_or_else(String::new)
    });
    cluster.nodes[3].start();
    for node in &cluster.nodes {
        wait::until("a connected voter not to count", || {
            let counts =
                [node.metric("conclave_peers_up")?, node.metric("conclave_voters_available")?];
            if counts == [3.0, 3.0] { Ok(()) } else { Err(format!("{counts:?}")) }
        });
    }
}

#[test]
fn a_node_that_is_still_starting_serves_metrics_and_a_status_in_json() {
    let mut cluster = Cluster::generate(&Setup::default());
    let hangs = cluster.scratch("hangs");
    File::create(&hangs).expect("our own file");
    let machine = Machine { hanging: Some(("/data/ledger", hangs.clone())), ..Machine::default() };
    let node = &mut cluster.nodes[0];
    machine.start(node);
    let (code, metrics) =
        wait::until("the node to serve HTTP", || http::get(node.http, "/metrics"));
    assert!(code == 200 && metrics.contains("\nconclave_ready 0\n"), "{code}: {metrics}");
    assert!(!metrics.contains("conclave_height"), "{metrics}");
    let (code, status) = http::get(node.http, "/status").expect("a response");
    let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
    assert_eq!((code, &status["ready"]), (503, &false.into()), "{status}");
    assert_eq!(status["not_ready"], "the node is starting");
    fs::remove_file(&hangs).expect("our own file");
    wait::until("the node to have started", || node.status());
    let (_, metrics) = http::get(node.http, "/metrics").expect("a response");
    let unused = "conclave_peer_messages_refused_total{peer=\"3\",reason=\"signature\"} 0\n";
    assert!(metrics.contains(unused), "{metrics}");
}

/// Returns the alerts that users get, which here wait for a second instead of minutes and need no hours of samples.
fn impatient_rules() -> String {
    let rules = include_str!("../../ops/alerts.yml").replace(" offset 6h", "");
    let lines = rules.lines();
    let line = |line: &str| match line.split_once("for: ") {
        Some((indent, _)) => format!("{indent}for: 1s\n"),
        None => format!("{line}\n"),
    };
    lines.map(line).collect()
}

fn until_fires(prometheus: &Prometheus, alert: &str, mut cause: impl FnMut()) {
    wait::until(&format!("{alert} to fire"), || {
        cause();
        let firing = prometheus.firing()?;
        if firing.iter().any(|it| it == alert) { Ok(()) } else { Err(format!("{firing:?}")) }
    });
}

/// Changes a value in the ledger of a stopped replica as RocksDB itself would, checksums and all.
fn forge_value(node: &Node, key: &str) {
    let ledger = Kind::Ledger.directory(&node.data());
    let options = rocksdb::Options::default();
    let families = rocksdb::DB::list_cf(&options, &ledger).expect("an instance");
    let db = rocksdb::DB::open_cf(&options, &ledger, families)
        .expect("no other process has the ledger open");
    let store = db.cf_handle("store").expect("a table");
    let mut row = db.get_cf(store, key).expect("a read").expect("the key was written");
    *row.last_mut().expect("a value") ^= 1;
    db.put_cf(store, key, row).expect("a write");
    db.flush_cf(store).expect("a write");
}

#[test]
fn each_alert_fires_for_its_cause() {
    let mut cluster = Cluster::generate(&Setup::default());
    let mut stuck = Cluster::generate(&Setup::default());
    let replicas: Vec<_> = cluster.nodes.iter().chain(&stuck.nodes).map(|it| it.http).collect();
    let directory = cluster.scratch("prometheus");
    let Some(prometheus) = Prometheus::start(&directory, &impatient_rules(), &replicas) else {
        return;
    };
    // Two of four decide nothing, whatever they are asked.
    stuck.nodes[..2].iter_mut().for_each(Node::start);
    let home = stuck.client_home(0);
    let waiting = Workload::start(home, "waiting", 1);
    let disk_mib = has_small_disks().then_some(800);
    let poor = Machine { ahead_s: 5, sync_ms: 150, disk_mib, ..Machine::default() };
    poor.start(&mut cluster.nodes[3]);
    cluster.start_all();
    cluster.wait_ready();
    let load = Workload::start(cluster.client_home(1), "load", 2);
    cluster.conclave(0, &["put", "key", "value"]).succeeds();
    for alert in ["ReplicaDown", "QuorumLost", "NotReady", "NoProgress", "ClockApart", "SlowSync"] {
        until_fires(&prometheus, &format!("Conclave{alert}"), || ());
    }
    if disk_mib.is_some() {
        until_fires(&prometheus, "ConclaveDiskLow", || ());
        // RocksDB allocates its logs in advance, so a small load takes no further space for minutes.
        let mut filler =
            File::create(cluster.nodes[3].mounted_data().join("filler")).expect("our own file");
        until_fires(&prometheus, "ConclaveDiskFilling", || {
            filler.write_all(&[0; 16 << 10]).expect("room on the disk");
        });
    } else {
        skipped("the alerts for a full disk", NO_SMALL_DISKS);
    }
    until_fires(&prometheus, "ConclaveFrequentViewChanges", || {
        let primary = cluster.primary();
        cluster.nodes[primary].pause();
        cluster.conclave(0, &["--timeout", "60s", "put", "next", "view"]).succeeds();
        cluster.nodes[primary].resume();
        cluster.wait_ready();
    });

    cluster.nodes[1].stop();
    until_fires(&prometheus, "ConclaveNoFaultTolerated", || ());
    forge_value(&cluster.nodes[1], "key");
    cluster.nodes[1].start();
    cluster.wait_ready();
    cluster.conclave(0, &["cas", "key", "value", "other"]).succeeds();
    until_fires(&prometheus, "ConclaveLedgerDiffers", || ());
    cluster.nodes[2].kill();
    cluster.nodes[2].start_as_traitor(Attack::Checkpoints);
    until_fires(&prometheus, "ConclaveEvidence", || ());
    drop((waiting, load));
}

#[test]
fn a_replica_whose_disk_hangs_says_so_and_still_answers() {
    // If the thread that serves clients waits for the journal's disk, the doctor can only say where to look.
    hang("/data/", "disk", &["`/readyz` on its machine", "disk has not responded"]);
    let reason = "the ledger's disk has not responded";
    hang("/data/ledger/", "the ledger's disk", &[reason]);
}

/// Lets every write below a directory of one replica hang for a while. The doctor says one of `advice` of it.
fn hang(directory: &'static str, disk: &str, advice: &[&str]) {
    let mut cluster = Cluster::generate(&Setup::default());
    let hangs = cluster.scratch("hangs");
    let machine = Machine { hanging: Some((directory, hangs.clone())), ..Machine::default() };
    machine.start(&mut cluster.nodes[2]);
    cluster.start_all();
    cluster.wait_ready();
    File::create(&hangs).expect("our own file");
    wait::until("the replica to say that its disk hangs", || {
        // The other replicas decide writes, which this one has to store as well.
        cluster.conclave(0, &["put", "key", "value"]).succeeds();
        match cluster.nodes[2].ready() {
            Err(reason) if reason.contains(&format!("{disk} has not responded")) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    let (code, metrics) = http::get(cluster.nodes[2].http, "/metrics").expect("an answer");
    assert!(code == 200 && metrics.contains("conclave_ready 0\n"), "{code}: {metrics}");
    let told = cluster.conclave(0, &["doctor"]).exits(5).stdout;
    assert!(told.contains("(2)") && advice.iter().any(|it| told.contains(it)), "{told}");
    fs::remove_file(&hangs).expect("our own file");
    cluster.wait_ready();
}
