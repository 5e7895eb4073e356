//! Replicas that archive into a folder or a bucket, while they and the store fail.

use crate::pruning::pruning_after;
use crate::sealed::sh;
use conclave_tests::bucket::{ACCESS_KEY, Bucket, Fault, SECRET_KEY, URL};
use conclave_tests::machine::{Machine, NO_SMALL_DISKS, has_small_disks};
use conclave_tests::node::Node;
use conclave_tests::{Cluster, Setup, Workload, skipped, wait};
use serde_json::Value;

/// Lets a replica archive each checkpoint from its next start on.
pub(crate) fn name_archive(cluster: &Cluster, id: usize, url: &str) {
    sh(
        cluster,
        &format!(r#"sed -i '1i archive = "{url}"\narchive_minutes = 0' net/node{id}/node.toml"#),
    )
    .succeeds();
}

pub(crate) fn wait_archived(node: &Node, height: u64) {
    wait_for(node, "to catch up", |it| {
        it["height"].as_u64() >= Some(height) && it["snapshot"].is_u64() && it["cause"].is_null()
    });
}

fn wait_for(node: &Node, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    wait::until(&format!("the archive {what}"), || {
        let archive = node.status()?["archive"].take();
        if holds(&archive) { Ok(archive) } else { Err(archive.to_string()) }
    })
}

fn wait_for_floor_above(node: &Node, height: u64) {
    wait::until("the floor to rise", || {
        node.status_number("floor")
            .and_then(|it| if it > height { Ok(()) } else { Err(it.to_string()) })
    });
}

/// Writes until the other replicas have pruned the present blocks. Returns the height at the end.
fn write_and_prune(cluster: &Cluster, name: &str) -> u64 {
    let (height, load) = (cluster.height(), Workload::start(cluster.client_home(1), name, 2));
    wait_for_floor_above(&cluster.nodes[2], height);
    let acknowledged = load.finish();
    assert!(acknowledged.failed.is_empty());
    acknowledged.height()
}

#[test]
fn a_failing_store_holds_up_neither_agreement_nor_a_stop_and_nothing_is_pruned() {
    let Some(mut bucket) = Bucket::start() else { return };
    let mut cluster = pruning_after(Setup::tendermint(), |_| {});
    name_archive(&cluster, 0, URL);
    let exports = bucket.exports();
    let run = |cluster: &Cluster, line: &str| sh(cluster, &format!("{exports}; {line}"));
    let init = "conclave-node archive init --home net/node0";
    for (mistake, code, words) in [
        ("unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY", 3, "there are no credentials"),
        ("AWS_SECRET_ACCESS_KEY=wrong", 6, "SignatureDoesNotMatch"),
        ("export CONCLAVE_NODE_ARCHIVE=s3://habor", 3, "NoSuchBucket"),
    ] {
        assert!(
            !run(&cluster, &format!("{mistake}; {init}"))
                .exits(code)
                .says(&[words])
                .stderr
                .contains(ACCESS_KEY)
        );
    }
    run(&cluster, init).succeeds();

    bucket.fail(Some(Fault::Hangs));
    cluster.nodes[0].start_from_shell(&exports);
    cluster.start_all();
    cluster.wait_ready();
    write_and_prune(&cluster, "hanging");
    cluster.nodes[0].stop();
    bucket.fail(Some(Fault::RefusesWrites(403, "AccessDenied")));
    cluster.nodes[0].start_from_shell(&exports);
    let node = &cluster.nodes[0];
    write_and_prune(&cluster, "refused");
    wait_for(node, "to be refused", |it| it["cause"] == "denied");
    bucket.fail(Some(Fault::RefusesWrites(507, "XMinioStorageFull")));
    wait_for(node, "to be full", |it| it["cause"] == "full");
    assert_eq!(node.metric(r#"conclave_archive_stopped{cause="full"}"#), Ok(1.0));
    let told = sh(&cluster, "client 0 status; client 0 doctor || true").succeeds().stdout;
    assert_eq!(
        told.matches("cannot write epochs/000000000000.end: the store replies 507").count(),
        2,
        "{told}"
    );
    bucket.kill();
    bucket.fail(None);
    run(&cluster, "conclave-node archive verify --home net/node0")
        .exits(2)
        .says(&["cannot read archive.json"]);
    assert_eq!(node.status_number("floor"), Ok(1));
    let late = "CONCLAVE_NODE_ARCHIVE=late conclave-node archive init --home net/node2";
    sh(&cluster, late).exits(4).says(&["has pruned them", "mounted"]);
    sh(&cluster, &format!("{late} --without-old-blocks")).succeeds();

    bucket.restart();
    let height = cluster.height();
    wait_archived(node, height);
    let load = Workload::start(cluster.client_home(1), "after", 2);
    wait_for_floor_above(node, height);
    assert!(load.finish().failed.is_empty());
    assert_eq!(
        run(&cluster, "conclave-node archive verify --home net/node0 -w json").succeeds().json()["first_block"],
        1
    );
    assert!(
        [ACCESS_KEY, SECRET_KEY]
            .iter()
            .all(|it| !node.log_text().contains(it) && !told.contains(it))
    );
}

#[test]
fn two_writers_and_their_store_are_killed_again_and_again_and_the_archive_gives_the_state() {
    let Some(mut bucket) = Bucket::start() else { return };
    let mut cluster =
        Cluster::start_with(&Setup::default().limit("checkpoint_interval", 16).limit("window", 32));
    let exports = format!("{}; export CONCLAVE_NODE_SNAPSHOT_AFTER_MB=0", bucket.exports());
    [1, 2].into_iter().for_each(|id| name_archive(&cluster, id, URL));
    sh(
        &cluster,
        &format!("{exports}; for n in 1 2; do conclave-node archive init --home net/node$n; done"),
    )
    .succeeds();
    let load = Workload::start(cluster.client_home(1), "load", 2);
    for round in 0..8 {
        let node = &mut cluster.nodes[1 + round % 2];
        node.kill();
        node.start_from_shell(&exports);
        // Each round ends at another point of the uploads.
        load.wait_for_more(40 + 23 * round as u64);
        if round % 3 == 2 {
            bucket.restart();
        }
        wait::until("the replica to be ready", || node.ready());
    }
    let height = cluster.wait_settled(load.finish().height());
    cluster.nodes[1..3].iter().for_each(|node| wait_archived(node, height));
    let script = format!(
        "{exports}; conclave-node archive verify {URL} --genesis net/genesis.toml
        conclave-node archive replay {URL} --genesis net/genesis.toml --from-genesis --out whole
        conclave-node archive replay {URL} --genesis net/genesis.toml --out - >quick
        conclave-node ledger export --state --home net/node0 >state
        for file in whole quick; do conclave-node snapshot export $file --genesis net/genesis.toml --out - | cmp - state; done"
    );
    sh(&cluster, &script).succeeds();
}

#[test]
fn an_observer_of_raft_archives_into_a_folder_and_each_audit_begins_where_the_last_one_ended() {
    let mut cluster = Cluster::start_with(&Setup::raft());
    cluster.wait_owned();
    let id = cluster.admit(&["--observer"]);
    cluster.wait_ready();
    sh(&cluster, "conclave-node archive init --home net/node3")
        .exits(3)
        .says(&["names no archive"]);
    name_archive(&cluster, id, "../../Bücher #1 100%");
    cluster.nodes[id].stop();
    cluster.nodes[id].start();
    wait_for(&cluster.nodes[id], "to be missed", |it| it["cause"] == "no_marker");
    wait::until("the observer to have all blocks", || {
        let outcome = sh(&cluster, "conclave-node archive init --home net/node3");
        if outcome.code == 0 { Ok(()) } else { Err(outcome.stderr) }
    });
    let archive = |line: &str| {
        sh(&cluster, &format!("conclave-node archive {line} B* --genesis net/genesis.toml -w json"))
    };
    let write = |line: &str| {
        let height = sh(&cluster, &format!("client 0 {line} -w json")).succeeds().json()["height"]
            .as_u64()
            .expect("a height");
        wait_archived(&cluster.nodes[id], height);
        // The checkpoint that covers the write may be a later block.
        cluster.nodes[id].status().expect("it runs")["archive"]["height"]
            .as_u64()
            .expect("a height")
    };
    let first = write("put a 1");
    let audit = archive("replay --from-genesis --out first").succeeds().json();
    assert!(
        audit["executed_blocks"] == first
            && audit["decisions"].to_string().contains("add replica 3"),
        "{audit}"
    );
    archive("verify --bookmark seen.json").succeeds();
    assert_eq!(archive("replay --from first --out same").succeeds().json()["executed_blocks"], 0);
    let second = write("put b 2");
    assert_eq!(
        archive("replay --from same --out second").succeeds().json()["executed_blocks"],
        second - first
    );
    assert_eq!(
        archive("verify --bookmark seen.json").succeeds().json()["blocks_checked"],
        second - first
    );
    archive("replay --out second").exits(3).says(&["exists already"]);
    archive("verify --bookmark first").exits(3).says(&["not a bookmark"]);
    archive("verify --max-age 1ms").exits(1).says(&["too old"]);
    sh(
        &cluster,
        "conclave receipt get a --height 1 --archive B* --genesis net/genesis.toml --out r",
    )
    .exits(3);

    cluster.nodes[0].stop();
    sh(&cluster, "conclave-node repair set-ledger-aside --home net/node0; conclave-node snapshot restore second --home net/node0").succeeds();
    cluster.nodes[0].start();
    cluster.wait_ready();
}

#[test]
fn a_pin_finds_that_an_archive_has_lost_its_end() {
    let mut cluster = Cluster::generate(&Setup::default());
    name_archive(&cluster, 0, "archive");
    sh(&cluster, "conclave-node archive init --home net/node0").succeeds();
    cluster.start_all();
    cluster.wait_ready();
    for key in ["early", "late"] {
        sh(
            &cluster,
            &format!(
                "rm -rf old; cp -r net/node0/archive old; client 0 put {key} 1 --receipt {key}"
            ),
        )
        .succeeds();
        wait_archived(&cluster.nodes[0], cluster.wait_settled(cluster.height()));
    }
    let verify = |line: &str| {
        sh(&cluster, &format!("conclave-node archive verify {line} --genesis net/genesis.toml"))
    };
    verify("net/node0/archive --pin early --pin late").succeeds();
    verify("old --pin early").succeeds();
    let replay = |line: &str| {
        sh(&cluster, &format!("conclave-node archive replay {line} --genesis net/genesis.toml"))
    };
    replay("net/node0/archive --out audited").succeeds();
    replay("old --from audited").exits(1).says(&["the archive ends with block"]);
    verify("old --pin late").exits(1).says(&["the archive ends with block", "of the pin"]);
}

#[test]
fn an_archive_does_not_fill_the_disk_of_its_replica() {
    if !has_small_disks() {
        return skipped("an archive on the replica's disk", NO_SMALL_DISKS);
    }
    let mut cluster = Cluster::generate(&Setup::raft());
    name_archive(&cluster, 0, "data/archive");
    sh(&cluster, "conclave-node archive init --home net/node0").succeeds();
    Machine { disk_mib: Some(400), ..Machine::default() }.start(&mut cluster.nodes[0]);
    cluster.start_all();
    let archive = wait_for(&cluster.nodes[0], "to be full", |it| it["cause"] == "full");
    assert!(archive["trouble"].to_string().contains("512 MiB"), "{archive}");
}
