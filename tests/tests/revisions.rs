//! Reads at a revision: past revisions, listings and counts of several pages, and compaction.

use conclave_client::{CallFailure, Client};
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::Relation;
use conclave_protocol::kv::call::{
    Bounds, Call, CallError, Compare, KeyRange, Op, Put, Range, Revision, SortBy, Target, Txn,
};
use conclave_tests::{Cluster, Setup, binaries};
use std::io::Read as _;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

/// Four such values take two pages.
const LARGE_BYTES: usize = 400 << 10;

#[test]
fn a_quorum_proves_pages_of_one_revision_also_while_a_replica_is_down() {
    let mut cluster = Cluster::start();
    the_commands_read_and_compact_revisions(&cluster);
    let backup = (cluster.primary() + 1) % 4;
    cluster.nodes[backup].kill();
    the_library_reads_one_revision(&cluster);
    the_command_lists_on_after_a_compaction_only_if_asked_to(&cluster);
}

#[test]
fn a_leader_serves_pages_of_one_revision() {
    let cluster = Cluster::start_with(&Setup::raft());
    the_commands_read_and_compact_revisions(&cluster);
    the_library_reads_one_revision(&cluster);
    the_command_lists_on_after_a_compaction_only_if_asked_to(&cluster);
}

fn the_commands_read_and_compact_revisions(cluster: &Cluster) {
    let run = |line: &str| {
        let words = ["--timeout", "1m"].into_iter().chain(line.split(' '));
        cluster.conclave(0, &words.collect::<Vec<_>>())
    };
    let prints = |line: &str| run(line).succeeds().stdout.trim_end().replace('\n', " ");
    for line in ["put s/1 at-sea", "put s/2 moored", "put s/1 in-port", "del s/2", "put s/3 new"] {
        run(line).succeeds();
    }
    let found = run("get s/1 -w json").succeeds().json();
    let now = found["revision"].as_u64().expect("a revision");
    assert_eq!(found["revisions"], serde_json::json!({ "created": now - 4, "modified": now - 2 }));
    assert!(found["mod_revision"].as_u64() > found["create_revision"].as_u64(), "{found}");

    let then = now - 3;
    assert_eq!(prints(&format!("get s/ --prefix --rev {then}")), "s/1 at-sea s/2 moored");
    assert_eq!(prints(&format!("get s/2 --rev {then}")), "s/2 moored");
    assert_eq!(prints(&format!("get s/3 --rev {then} --count-only")), "0");
    assert_eq!(prints("get s/ --prefix --keys-only --sort-by MODIFY --order DESCEND"), "s/3 s/1");
    assert_eq!(prints("get s/ --prefix --count-only --rev 0"), "2");
    let first = run("get s/ --prefix --limit 1 -w json").succeeds().json();
    assert_eq!((&first["count"], &first["more"]), (&1.into(), &true.into()));
    assert_eq!(first["revision"], now);

    assert_eq!(prints(&format!("compact {then}")), format!("compacted revision {then}"));
    assert_eq!(prints(&format!("get s/1 --rev {then}")), "s/1 at-sea");
    for (line, reason) in [
        (format!("get s/1 --rev {}", then - 1), "has been compacted"),
        (format!("get s/1 --rev {}", now + 1), "lies in the future"),
        (format!("compact {then}"), "has been compacted"),
        (format!("compact {}", now + 1), "lies in the future"),
    ] {
        run(&line).exits(ExitCode::Refused as i32).says(&[reason]);
    }
}

/// The first page fills the pipe, so the command asks for the second one only after the compaction.
fn list_across_a_compaction(cluster: &Cluster, options: &[&str]) -> Output {
    let run = |line: &str| {
        let words = ["--timeout", "1m"].into_iter().chain(line.split(' '));
        cluster.conclave(0, &words.collect::<Vec<_>>()).succeeds()
    };
    let mut command = Command::new(binaries::conclave());
    command.arg("--home").arg(cluster.client_home(0)).stdout(Stdio::piped());
    command.args(["--timeout", "1m", "-w", "json", "get", "b/", "--prefix"]).args(options);
    let mut get = command.stderr(Stdio::piped()).spawn().expect("the program starts");
    let (mut pipe, mut output) = (get.stdout.take().expect("a pipe"), vec![0_u8; 1]);
    pipe.read_exact(&mut output).expect("the first page");
    run("put s/4 new");
    let now = run("get s/4 -w json").json()["revision"].as_u64().expect("a revision");
    run(&format!("compact {now}"));
    pipe.read_to_end(&mut output).expect("the other pages");
    Output { stdout: output, ..get.wait_with_output().expect("our own child") }
}

fn the_command_lists_on_after_a_compaction_only_if_asked_to(cluster: &Cluster) {
    let refused = list_across_a_compaction(cluster, &[]);
    assert_eq!(refused.status.code(), Some(4));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--accept-mixed"));
    let mixed = list_across_a_compaction(cluster, &["--accept-mixed"]);
    assert!(mixed.status.success());
    let listed: serde_json::Value = serde_json::from_slice(&mixed.stdout).expect("JSON");
    assert_eq!(listed["count"], 6);
    assert_ne!(listed["heights"]["lowest"], listed["heights"]["highest"]);
    assert!(listed["revision"].is_null(), "the keys show no single revision");
}

fn the_library_reads_one_revision(cluster: &Cluster) {
    let home = ClientHome::load(cluster.client_home(0)).expect("a client's home");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let client = Client::connect(home).expect("a client");
        let client = client.with_timeout(Duration::from_secs(60));
        let mut written = Revision(0);
        for number in [3, 1, 4, 2] {
            let put = Put::new(format!("b/{number}"), vec![number; LARGE_BYTES]);
            written = client.call(&put.into()).await.expect("a put").revision;
        }
        assert_eq!(client.barrier().await.expect("a barrier").revision, written);
        unordered_reads_equal_ordered_ones(&client, written).await;
        listings_show_whole_transactions(&client).await;
        each_page_counts_the_keys_from_its_first_on(&client, written).await;

        let past = Range { revision: Some(written), ..Range::new(KeyRange::prefix("b/")) };
        let listed = client.list(&past).await.expect("a past revision");
        assert_eq!(listed.result.count, 4);
        client.call(&Call::Compact(listed.revision)).await.expect("a compaction");
        let refused = client.list(&past).await.map(drop);
        let compacted = CallError::Compacted { oldest: listed.revision };
        assert!(
            matches!(&refused, Err(CallFailure::Refused(it)) if *it == compacted),
            "{refused:?}"
        );
        client.close().await;
    });
}

async fn unordered_reads_equal_ordered_ones(client: &Client, current: Revision) {
    let all = Range { keys_only: true, ..Range::new(KeyRange::prefix("b/")) };
    let older = Bounds { min: None, max: Some(current.previous()) };
    let compare = |relation, version| Compare {
        keys: all.keys.clone(),
        relation,
        target: Target::Version(version),
    };
    let count = Op::Range(Range { count_only: true, ..all.clone() });
    let nested = Txn { compares: vec![compare(Relation::Greater, 1)], ..Txn::default() };
    let calls: [Call; 6] = [
        Range::new(all.keys.clone()).into(),
        Range::new(KeyRange::key("absent")).into(),
        Range { limit: 3, ..all.clone() }.into(),
        Range { limit: 1, sort_by: SortBy::Value, descending: true, ..all.clone() }.into(),
        Range { sort_by: SortBy::CreateRevision, created: older, ..all.clone() }.into(),
        Txn {
            compares: vec![compare(Relation::Equal, 1)],
            then: vec![count.clone(), Txn { otherwise: vec![count], ..nested }.into()],
            otherwise: Vec::new(),
        }
        .into(),
    ];
    for call in calls {
        let unordered = client.query(&call).await.expect("an unordered read");
        let ordered = client.call(&call).await.expect("an ordered read");
        assert!(unordered.response == ordered.response, "{call:?}");
        assert_eq!((unordered.revision, unordered.receipt()), (current, None));
    }
}

/// Lists `b/1` to `b/4` at their revision. Two more keys were written since, which no page may count.
async fn each_page_counts_the_keys_from_its_first_on(client: &Client, revision: Revision) {
    let page = async |from: &str, revision| {
        let keys = KeyRange { from: from.into(), ..KeyRange::prefix("b/") };
        let range = Range { revision, limit: 1, keys_only: true, ..Range::new(keys) };
        let result = client.list(&range).await.expect("a page").result;
        (result.count, result.more)
    };
    assert_eq!(page("b/", None).await, (6, true));
    // These go on after the last key, repeat it, skip one, begin again, and lie beyond the range.
    for (from, count) in [("b/", 4), ("b/1\0", 3), ("b/2", 3), ("b/4", 1), ("b/1", 4), ("c", 0)] {
        assert_eq!(page(from, Some(revision)).await, (count, count > 1), "from {from:?}");
    }
}

/// Lists keys of two pages, while transactions write the first and the last one.
async fn listings_show_whole_transactions(client: &Client) {
    let write = async |round: u32| {
        let puts = ["b/0", "b/z"].map(|key| Put::new(key, round.to_string()).into());
        let txn = Txn { then: puts.into(), ..Txn::default() };
        client.call(&txn.into()).await.expect("a transaction").revision
    };
    let written = write(0).await;
    let writing = async {
        for round in 1..u32::MAX {
            write(round).await;
        }
    };
    let listing = async {
        for consistency in [Consistency::Linearizable, Consistency::Stale].repeat(2) {
            let reader = client.clone().with_consistency(consistency);
            let listed = reader.list(&Range::new(KeyRange::prefix("b/"))).await.expect("a listing");
            assert!(consistency == Consistency::Stale || listed.revision >= written);
            let value = |key: &str| {
                let entry = listed.result.entries.iter().find(|it| it.key == key.as_bytes());
                entry.map(|entry| (&entry.value, entry.mod_revision))
            };
            assert_eq!(value("b/0"), value("b/z"));
            assert!(listed.revision < written || listed.result.count == 6);
        }
    };
    tokio::select! {
        () = writing => unreachable!("the listings end first"),
        () = listing => {}
    }
}
