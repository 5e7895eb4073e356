//! `conclave-node snapshot` with real replicas, bad files, kills, power failures and full disks.

use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::machine::{Machine, SyncFault};
use conclave_tests::node::Node;
use conclave_tests::{Cluster, Setup, Workload, audit, binaries, wait};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

fn arguments(command: &str, file: &Path, (option, path): (&str, &Path)) -> Vec<String> {
    let (file, path) = (file.to_string_lossy(), path.to_string_lossy());
    let words = ["snapshot", command, &file, option, &path, "-w", "json"];
    // On a busy machine a checkpoint may take longer than the command waits by default.
    let wait = if command == "save" { &["--wait", "60"][..] } else { &[] };
    words.iter().chain(wait).map(ToString::to_string).collect()
}

fn save(node: &Node, file: &Path) -> CommandOutcome {
    command::run(&binaries::conclave_node(), arguments("save", file, ("--home", &node.home)))
}

fn save_stopped(node: &Node, file: &Path) -> CommandOutcome {
    let words = arguments("save", file, ("--home", &node.home));
    command::run(
        &binaries::conclave_node(),
        words.into_iter().chain(["--accept-incomplete".into()]),
    )
}

fn restore(node: &Node, file: &Path) -> CommandOutcome {
    command::run(&binaries::conclave_node(), arguments("restore", file, ("--home", &node.home)))
}

fn verify(genesis: &Path, file: &Path) -> CommandOutcome {
    command::run(&binaries::conclave_node(), arguments("verify", file, ("--genesis", genesis)))
}

/// Requires this exit code, and one sentence with these words.
#[track_caller]
pub(crate) fn refused(outcome: CommandOutcome, code: i32, words: &str) {
    let outcome = outcome.exits(code).says(&[words]);
    assert_eq!((outcome.stderr.lines().count(), outcome.stdout.as_str()), (1, ""), "{outcome:?}");
}

/// Every file below a directory with its content, and every directory.
pub(crate) fn tree(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(tree(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

fn lose_ledger(node: &Node) {
    fs::remove_dir_all(node.data().join("ledger")).expect("the replica has a ledger");
}

fn number(value: &Value, field: &str) -> u64 {
    value[field].as_u64().unwrap_or_else(|| panic!("no {field} in {value}"))
}

/// A Raft replica alone, which has stored one key and is stopped, with a snapshot.
fn lone_replica() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::start_with(&Setup { replicas: 1, in_memory: true, ..Setup::raft() });
    cluster.conclave(0, &["put", "key", "value"]).succeeds();
    cluster.wait_settled(1);
    cluster.stop_all();
    let file = cluster.scratch("snapshot");
    save(&cluster.nodes[0], &file).exits(4).says(&["is stopped", "--accept-incomplete"]);
    assert_eq!(save_stopped(&cluster.nodes[0], &file).succeeds().json()["up_to_date"], false);
    (cluster, file)
}

fn a_snapshot_taken_under_load_replaces_a_lost_ledger(setup: Setup) {
    let mut cluster =
        Cluster::start_with(&setup.limit("checkpoint_interval", 16).limit("window", 32));
    let load = Workload::start(cluster.client_home(0), "load", 4);
    load.wait_for_more(100);
    let (index, file) =
        ((cluster.primary() + 1) % cluster.nodes.len(), cluster.scratch("snapshot"));
    let saved = save(&cluster.nodes[index], &file).succeeds().json();
    let verified = verify(&cluster.genesis(), &file).succeeds().json();
    assert_eq!(verified["state_root"], saved["state_root"]);
    assert_eq!(verified["certified"], cluster.quorums.checkpoint_signatures() > 0);
    load.wait_for_more(100);
    // A replica that loses its ledger after it has signed a checkpoint, and before that is stable, has to rejoin.
    let mut acknowledged = load.finish();
    cluster.wait_settled(acknowledged.height());
    let node = &mut cluster.nodes[index];
    refused(restore(node, &file), 6, "in use");
    node.kill();
    refused(restore(node, &file), 3, "move it aside");
    lose_ledger(node);
    let journal = tree(&node.data().join("journal"));
    assert_eq!(restore(node, &file).succeeds().json()["has_to_rejoin"], false);
    assert!(journal == tree(&node.data().join("journal")), "the journal was written");
    node.start();
    let load = Workload::start(cluster.client_home(0), "later", 4);
    load.wait_for_more(50);
    acknowledged.merge(load.finish());
    wait::until("the older blocks", || {
        match cluster.nodes[index].status_number("first_block")? {
            1 => Ok(()),
            first => Err(format!("the ledger begins at {first}")),
        }
    });
    let log = cluster.nodes[index].log_text();
    assert!(
        !log.contains("fetching certified state") && !log.contains("cannot be trusted"),
        "{log}"
    );
    later_blocks_follow_from(&mut cluster, index, &file);
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn a_pbft_snapshot_taken_under_load_replaces_a_lost_ledger() {
    a_snapshot_taken_under_load_replaces_a_lost_ledger(Setup::default());
}

#[test]
fn a_raft_snapshot_taken_under_load_replaces_a_lost_ledger() {
    a_snapshot_taken_under_load_replaces_a_lost_ledger(Setup::raft());
}

#[test]
fn under_a_light_load_and_after_a_restart_a_snapshot_has_every_write_from_before_it_began() {
    let mut cluster = Cluster::start();
    let put = |cluster: &Cluster| {
        number(&cluster.conclave(0, &["put", "key", "v", "-w", "json"]).succeeds().json(), "height")
    };
    let (written, home) = (put(&cluster), cluster.nodes[2].home.clone());
    let words = arguments("save", &cluster.scratch("light"), ("--home", &home));
    let saving = std::thread::spawn(|| command::run(&binaries::conclave_node(), words));
    let mut last = written;
    while !saving.is_finished() {
        last = put(&cluster);
        // This is the pace of the load: the cluster is never idle for a second.
        std::thread::sleep(std::time::Duration::from_millis(300));
    }
    let saved = saving.join().expect("the command ends").succeeds().json();
    assert!(number(&saved, "height") >= written && saved["up_to_date"] == true, "{saved}");
    assert!(last < 64, "the snapshot waited for a regular checkpoint");

    cluster.nodes[2].stop();
    let missed = put(&cluster);
    cluster.nodes[2].start();
    wait::until("the replica's status", || cluster.nodes[2].status_number("height"));
    let saved = save(&cluster.nodes[2], &cluster.scratch("restarted")).succeeds().json();
    assert!(number(&saved, "height") >= missed && saved["up_to_date"] == true, "{saved}");
}

#[test]
fn after_a_change_of_members_a_snapshot_verifies_and_a_wiped_replica_rejoins_from_it() {
    let mut cluster = Cluster::start();
    cluster.nodes[2].stop();
    cluster.rotate(3, &["--force"]);
    cluster.wait_rotated(3);
    let written = cluster.conclave(0, &["put", "last", "write", "-w", "json"]).succeeds().json();
    wait::until("the write at the replica", || {
        let height = cluster.nodes[3].status_number("height")?;
        (height >= number(&written, "height")).then_some(()).ok_or(format!("at {height}"))
    });
    let file = cluster.scratch("snapshot");
    let saved = save(&cluster.nodes[3], &file).succeeds().json();
    assert!(number(&saved, "height") >= number(&written, "height") && number(&saved, "keys") == 1);
    assert_eq!(number(&verify(&cluster.genesis(), &file).succeeds().json(), "epoch"), 2);

    // Beside this ledger the intact journal would look like an old copy, and be discarded.
    let node = &mut cluster.nodes[2];
    lose_ledger(node);
    let before = tree(&node.data());
    refused(restore(node, &file), 3, "later epoch");
    assert!(before == tree(&node.data()), "the data has changed");
    node.wipe();
    assert_eq!(restore(node, &file).succeeds().json()["has_to_rejoin"], true);
    assert!(!node.data().join("journal").exists());
    node.start();
    wait::until("the replica to vote after its Rejoin", || match node.status_number("epoch")? {
        3 => node.ready(),
        epoch => Err(format!("in epoch {epoch}")),
    });
    cluster.nodes[0].kill();
    cluster.conclave(0, &["put", "needs", "its vote"]).succeeds();
    later_blocks_follow_from(&mut cluster, 1, &file);
}

/// Stops the cluster, and checks the blocks of a replica from a snapshot on.
fn later_blocks_follow_from(cluster: &mut Cluster, index: usize, file: &Path) {
    let start = number(&verify(&cluster.genesis(), file).json(), "height");
    cluster.start_all();
    let height = cluster.wait_settled(start + 2);
    cluster.stop_all();
    let paths = [file.to_owned(), cluster.scratch("blocks"), cluster.genesis()];
    let [file, blocks, genesis] = paths.each_ref().map(|path| path.to_str().expect("UTF-8"));
    let node = &cluster.nodes[index];
    let verified = node.ledger("verify", &["--snapshot", file, "-w", "json"]).succeeds().json();
    assert!(number(&verified, "executed_again_height") >= height, "{verified}");
    let audit_from = |from: u64| {
        let export = node.ledger("export", &["--from", &from.to_string()]).succeeds().stdout;
        fs::write(blocks, export).expect("our own file");
        let words =
            ["ledger", "audit", blocks, "--genesis", genesis, "--snapshot", file, "-w", "json"];
        command::run(&binaries::conclave_node(), words)
    };
    let audited = audit_from(start + 1).succeeds().json();
    assert!(number(&audited, "snapshot_height") == start && number(&audited, "height") >= height);
    assert_eq!(audit_from(start + 2).exits(1).json()["ok"], false);
}

#[test]
fn a_snapshot_that_lacks_an_acknowledged_write_is_not_saved() {
    let cluster = Cluster::start();
    let put = || {
        number(&cluster.conclave(0, &["put", "k", "v", "-w", "json"]).succeeds().json(), "height")
    };
    put();
    save(&cluster.nodes[0], &cluster.scratch("first")).succeeds();
    let file = cluster.scratch("hurried");
    // A checkpoint may happen to cover the write.
    wait::until("a write that no checkpoint covers", || {
        let _ = fs::remove_file(&file);
        put();
        let hurried =
            cluster.operator(0, &["snapshot", "save", &file.to_string_lossy(), "--wait", "0"]);
        hurried.stderr.contains("lacks the writes").then_some(hurried).ok_or_else(String::new)
    })
    .exits(4)
    .says(&["--accept-incomplete"]);
    assert!(!file.exists());
}

#[test]
fn only_the_operator_gets_a_snapshot_and_no_file_is_replaced() {
    let (mut cluster, file) = lone_replica();
    cluster.start_all();
    cluster.wait_ready();
    let (node, other) = (&cluster.nodes[0], cluster.scratch("other"));
    refused(save(node, &file), 3, "exists already");
    let signature = "00".repeat(64);
    let now = std::time::UNIX_EPOCH.elapsed().expect("a time after 1970").as_millis();
    let order = format!(r#"{{"time_ms":{now},"signature":"{signature}","wait_s":0}}"#);
    let response = conclave_tests::http::post(node.http, "/snapshot", &order);
    assert_eq!(response.map(|(code, _)| code), Ok(403));
    assert_eq!(save(node, &other).succeeds().json()["up_to_date"], true);
}

#[test]
fn a_bad_snapshot_or_an_unfit_home_gets_one_sentence_and_changes_nothing() {
    let (cluster, file) = lone_replica();
    let (node, bad) = (&cluster.nodes[0], cluster.scratch("bad"));
    let good = fs::read(&file).expect("the snapshot");
    let changed = |at: usize| {
        let mut bytes = good.clone();
        bytes[at] += 1;
        bytes
    };
    lose_ledger(node);
    let before = tree(&node.home);
    for (bytes, code, words) in [
        (good[..good.len() - 1].to_vec(), 1, "is incomplete"),
        (Vec::new(), 1, "is incomplete"),
        (changed(good.len() - 1), 1, "is damaged or forged"),
        (changed(25), 1, "claims"),
        (changed(18), 3, "use a newer one"),
        (changed(0), 3, "is not a snapshot"),
    ] {
        fs::write(&bad, bytes).expect("our own file");
        refused(verify(&cluster.genesis(), &bad), code, words);
        refused(restore(node, &bad), code, words);
        assert!(before == tree(&node.home), "the home has changed after {words:?}");
    }
    refused(restore(node, &cluster.scratch("absent")), 6, "cannot be read");
    let genesis = fs::read_to_string(cluster.genesis()).expect("the genesis");
    fs::write(&bad, genesis.replacen("\nname = \"", "\nname = \"other ", 1)).expect("our own file");
    refused(verify(&bad, &file), 3, "belongs to cluster");

    fs::remove_file(node.home.join("consent.toml")).expect("testnet wrote it");
    refused(restore(node, &file), 3, "has not consented");
    node.wipe();
    refused(restore(node, &file), 3, "journal is lost");
    fs::remove_dir(node.data()).expect("it is empty");
    fs::remove_file(node.home.join("node.toml")).expect("testnet wrote it");
    let paths = [cluster.genesis(), node.home.join("key"), node.home.clone()];
    let [genesis, key, home] = paths.each_ref().map(|path| path.to_str().expect("UTF-8"));
    let init = ["init", "--new-cluster", "--genesis", genesis, "--key", key, "--home", home];
    command::run(&binaries::conclave_node(), init).succeeds();
    refused(restore(node, &file), 3, "would contradict its own receipts");
}

/// Runs a command with each fault at its first sync, then at its second, and so on until it has fewer. The end of a
/// process is a power failure for the files below `target`. `check` sees what each run left, and undoes it.
fn at_each_sync(
    cluster: &Cluster,
    words: &[String],
    target: &Path,
    mut check: impl FnMut(CommandOutcome),
) -> u32 {
    let failing = |fault| Machine { sync_fault: Some(fault), ..Machine::default() };
    let library = cluster.scratch("");
    let mut sync = 1;
    loop {
        let outcome = failing(SyncFault::PowerFails(sync)).run(&library, words, target);
        let has_ended = outcome.code == 0;
        check(outcome);
        if has_ended {
            return sync - 1;
        }
        let outcome = failing(SyncFault::Full(sync)).run(&library, words, target);
        if outcome.code != 0 {
            refused(outcome.clone(), 6, "no space left");
        }
        check(outcome);
        sync += 1;
    }
}

#[test]
fn a_save_that_loses_power_or_space_at_any_sync_leaves_the_whole_file_or_nothing() {
    let mut cluster = Cluster::start_with(&Setup { replicas: 1, in_memory: true, ..Setup::raft() });
    let value = "v".repeat(900_000);
    let line = |key| format!("{{\"key\":\"{key}\",\"value\":\"{value}\"}}\n");
    let (input, directory) = (cluster.scratch("input.jsonl"), cluster.scratch("backups"));
    fs::write(&input, (0..10).map(line).collect::<String>()).expect("our own file");
    cluster.conclave(0, &["import", &input.to_string_lossy()]).succeeds();
    fs::create_dir(&directory).expect("a new directory");
    let file = directory.join("snapshot");
    let words = arguments("save", &file, ("--home", &cluster.nodes[0].home));
    let syncs = at_each_sync(&cluster, &words, &directory, |outcome| {
        if outcome.code == 0 || outcome.code == -1 && file.exists() {
            assert!(number(&verify(&cluster.genesis(), &file).succeeds().json(), "keys") >= 10);
            fs::remove_file(&file).expect("our own file");
        }
        assert!(!file.exists(), "{outcome:?}");
    });
    assert!(syncs >= 4, "9 MB take two syncs on the way, one at the end and one of the directory");
    cluster.conclave(0, &["put", "the replica", "goes on"]).succeeds();
    cluster.stop_all();
}

#[test]
fn a_restore_that_loses_power_or_space_at_any_sync_leaves_the_whole_ledger_or_none() {
    let (mut cluster, file) = lone_replica();
    let node = &cluster.nodes[0];
    lose_ledger(node);
    let (ledger, journal) = (node.data().join("ledger"), node.data().join("journal"));
    let journal_aside = cluster.scratch("journal");
    // The power failures must not reach the journal, which earlier processes have synced.
    fs::rename(&journal, &journal_aside).expect("our own directory");
    std::os::unix::fs::symlink(&journal_aside, &journal).expect("a new name");
    let before = tree(&journal_aside);
    let words = arguments("restore", &file, ("--home", &node.home));
    let syncs = at_each_sync(&cluster, &words, &node.data(), |outcome| {
        if outcome.code == 0 || ledger.exists() {
            let again = cluster.scratch("again");
            save_stopped(node, &again).succeeds();
            assert!(
                fs::read(&again).ok() == fs::read(&file).ok(),
                "another state after {outcome:?}"
            );
            fs::remove_file(again).expect("our own file");
            lose_ledger(node);
        }
        let is_killed = outcome.code == -1;
        assert!(is_killed || !node.data().join("ledger.creating").exists(), "{outcome:?}");
    });
    assert!(syncs > 10 && before == tree(&journal_aside));
    restore(node, &file).succeeds();
    cluster.start_all();
    assert_eq!(cluster.conclave(0, &["get", "key"]).succeeds().stdout, "key\nvalue\n");
}
