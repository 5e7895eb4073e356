//! Replicas that archive into a folder or a bucket, while they and the store fail.

use crate::pruning::{pruning_after, wait_for_floor_above};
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
        height
    };
    // An election adds blocks at any time, so each audit's own report says where it has ended.
    let audit = |line: &str, count: &str, from: u64, written: u64| {
        let report = archive(line).succeeds().json();
        let height = report["height"].as_u64().expect("a height");
        assert!(height >= written && report[count] == height - from, "{line}: {report}");
        (height, report)
    };
    let first = write("put a 1");
    let (replayed, report) =
        audit("replay --from-genesis --out first", "executed_blocks", 0, first);
    assert!(report["decisions"].to_string().contains("add replica 3"), "{report}");
    let (verified, _) = audit("verify --bookmark seen.json", "blocks_checked", 0, first);
    let (replayed, _) = audit("replay --from first --out same", "executed_blocks", replayed, first);
    let second = write("put b 2");
    audit("replay --from same --out second", "executed_blocks", replayed, second);
    audit("verify --bookmark seen.json", "blocks_checked", verified, second);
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

/// A running cluster whose replica 1 archives into the folder `archive`, at most every ten minutes.
fn archiving_seldom(setup: &Setup) -> Cluster {
    let mut cluster = Cluster::start_with(setup);
    cluster.wait_owned();
    sh(
        &cluster,
        r#"client 0 put stock/nuts 7; sed -i '1i archive = "../../archive"' net/node1/node.toml"#,
    )
    .succeeds();
    sh(&cluster, "conclave-node archive init --home net/node1").succeeds().says(&["restart it"]);
    wait_for(&cluster.nodes[1], "to ask for a restart", |it| it["cause"] == "restart");
    assert!(sh(&cluster, "client 0 doctor").stdout.contains("only after a restart"));
    let height = cluster.wait_settled(cluster.height());
    cluster.nodes[1].stop();
    cluster.nodes[1].start();
    wait_archived(&cluster.nodes[1], height);
    cluster.wait_ready();
    cluster
}

#[test]
fn a_clean_stop_archives_the_last_write_and_a_replay_recovers_any_earlier_moment() {
    let mut cluster = archiving_seldom(&Setup::default());
    let script = "client 0 put stock/bolts 500 -w json | jq .height >good; client 0 put stock/bolts 0
        client 0 export stock/ --at block:$(cat good) --out ours.csv
        client 0 history stock/bolts --since block:1 -w json | jq -r .time | head -1 >time; client 0 put stock/last 1";
    sh(&cluster, script).succeeds();
    cluster.nodes[1].stop();
    cluster.stop_all();
    let verified = sh(&cluster, "conclave-node archive verify archive --home net/node1").succeeds();
    assert!(verified.stdout.contains("has every request"), "{verified:?}");
    sh(&cluster, "client 0 export stock/ --at block:$(cat good) --archive archive --out auditors.csv; cmp ours.csv auditors.csv").succeeds();

    let replay =
        |line: &str| sh(&cluster, &format!("conclave-node archive replay --home net/node1 {line}"));
    let values =
        |line: &str| replay(&format!("{line} --out - | jq -j '.value + \" \"'")).succeeds().stdout;
    assert_eq!(values("--until now"), "0 1 7 ");
    assert_eq!(values("--until block:$(cat good)"), "500 7 ");
    assert_eq!(values("--until $(cat time) --from-genesis"), "500 7 ");
    replay("--until 2001-01-01").exits(1).says(&["the ledger begins at"]);
    replay("--until 2999-01-01").exits(1).says(&["`now` stands for its end"]);
    replay("--until block:99999").exits(1).says(&["`now` stands for its end"]);
    replay("--out state.jsonl").exits(3).says(&["--until now"]);
    replay("--until now --out a.snapshot").exits(3).says(&["state file"]);

    let state = replay("--until block:$(cat good) --out -").succeeds().stdout;
    drop(cluster);
    let new = Cluster::start_with(&Setup::raft());
    new.wait_owned();
    std::fs::write(new.scratch("state.jsonl"), state).expect("our own directory");
    let recover = "id=$(owner 0 propose recover state.jsonl); owner 1 approve $id --state state.jsonl >&2; owner 0 recover state.jsonl >&2
        client 0 get stock/bolts --print-value-only";
    assert_eq!(sh(&new, recover).succeeds().stdout.trim(), "500");
}

#[test]
fn no_command_is_content_with_an_archive_that_ends_early() {
    let mut cluster = archiving_seldom(&Setup::raft());
    sh(&cluster, "cp -r archive early; client 0 put title new").succeeds();
    cluster.wait_settled(cluster.height());
    cluster.nodes[1].stop();
    let archive = |line: &str| {
        sh(&cluster, &format!("conclave-node archive {line} --genesis net/genesis.toml"))
    };
    let first = archive("verify archive -w json").succeeds().json();
    assert!(first["earlier_check"].to_string().contains("cannot know"), "{first}");
    assert_eq!(
        archive("verify ./archive/ -w json").succeeds().json()["earlier_height"],
        first["height"]
    );

    // The store goes back, and then has the newest state only in a snapshot.
    archive("replay archive --out newest -w json").succeeds();
    sh(&cluster, "mv archive whole; cp -r early archive").succeeds();
    for line in ["verify archive", "verify net/../archive", "replay archive --until now"] {
        archive(line).exits(1).says(&["of the last check", "remove"]);
    }
    sh(&cluster, "mv archive moved; ln -s moved archive").succeeds();
    sh(&cluster, "client 0 get title --at now --archive archive")
        .exits(1)
        .says(&["of the last check"]);
    sh(&cluster, "rm -r .state; conclave-node archive verify --home net/node1")
        .exits(1)
        .says(&["its replica has stopped"]);
    archive("replay --home net/node1 --until now").exits(1).says(&["the replica's own ledger"]);
    sh(
        &cluster,
        &format!(
            "cp newest archive/snapshots/{:012}.snapshot",
            first["height"].as_u64().expect("a height")
        ),
    )
    .succeeds();
    archive("replay archive --from-genesis --out short")
        .exits(1)
        .says(&["only a snapshot has the later state", "--accept-incomplete"]);
    archive("replay archive --from-genesis --out short --accept-incomplete").succeeds();
    assert!(archive("replay archive --until now --out -").succeeds().stdout.contains("title"));

    // A cleaning job removes the oldest objects, and the replica uploads them again.
    sh(
        &cluster,
        "rm -r archive; mv whole archive; (cd early; find . -type f) | (cd archive; xargs rm)",
    )
    .succeeds();
    assert_eq!(
        sh(&cluster, "conclave-node archive init --home net/node1 -w json").succeeds().json()["first_block"],
        1
    );
    cluster.nodes[1].start();
    wait::until("the old blocks to return", || {
        let outcome = sh(&cluster, "conclave-node archive verify --home net/node1");
        if outcome.code == 0 { Ok(()) } else { Err(outcome.stderr) }
    });
}

#[test]
fn a_snapshot_is_not_saved_below_archived_blocks() {
    let mut cluster = archiving_seldom(&Setup::raft());
    cluster.nodes[1].stop();
    let fill = "head -c 1000000 /dev/zero | tr '\\0' x >large; for i in $(seq 20); do client 0 put files/$i <large; done";
    sh(&cluster, fill).succeeds();
    let height = cluster.wait_settled(cluster.height());
    sh(&cluster, "mv archive unmounted").succeeds();
    cluster.nodes[1].start();
    wait::until("a checkpoint above the files", || {
        cluster.nodes[1]
            .status_number("checkpoint")
            .and_then(|it| if it >= height { Ok(()) } else { Err(it.to_string()) })
    });
    sh(&cluster, "mv unmounted archive").succeeds();
    wait_archived(&cluster.nodes[1], height);
    cluster.stop_all();
    // The cluster is lost between the two segments of that backlog.
    sh(&cluster, "rm $(ls archive/blocks/*/* | tail -1)").succeeds();
    let replay = |line: &str| {
        sh(
            &cluster,
            &format!("conclave-node archive replay archive --genesis net/genesis.toml {line}"),
        )
    };
    replay("--out backup").exits(1).says(&["a snapshot needs a checkpoint", "--until now"]);
    assert_eq!(replay("--until now --out state -w json").succeeds().json()["keys"], 18);
}

#[test]
fn a_replica_that_stops_under_writes_archives_the_last_one_or_says_that_it_has_not() {
    let mut cluster = archiving_seldom(&Setup::raft());
    let load = Workload::start(cluster.client_home(1), "load", 2);
    load.wait_for_more(20);
    cluster.nodes[1].stop();
    assert!(load.finish().failed.is_empty());
    let verified = sh(&cluster, "conclave-node archive verify --home net/node1");
    let has_warned = cluster.nodes[1].log_text().contains("the archive lacks the blocks from");
    assert!(verified.code == 0 || has_warned, "{verified:?}");
}
