//! Replicas that come back without their data, or with older data.

use conclave_tests::{Cluster, Setup, Workload, audit, wait};
use std::os::unix::net::UnixDatagram;

/// Waits until the replica votes in a later epoch than the switch began, which only its Rejoin does.
fn rejoined(cluster: &Cluster, index: usize) {
    wait::until("the replica to rejoin in a new epoch", || {
        let status = cluster.nodes[index].status()?;
        match (status["epoch"].as_u64(), status["role"].as_str()) {
            (Some(epoch), Some("backup" | "primary")) if epoch > 1 => Ok(()),
            _ => Err(status.to_string()),
        }
    });
    wait::until("the replica to be ready", || cluster.nodes[index].ready());
}

/// Waits until the replica has installed a state that it fetched. It may vote before that.
fn installed_a_state(cluster: &Cluster, index: usize) {
    wait::until("the replica to install a state, and not to be sent blocks", || {
        let log = cluster.nodes[index].log_text();
        if log.contains("the certified state is in place") { Ok(()) } else { Err(log) }
    });
}

/// Stops another replica, so that a quorum needs this one's votes, and waits for writes.
fn votes_are_needed_and_come(cluster: &mut Cluster, index: usize, load: &Workload) {
    let other = (index + 1) % cluster.nodes.len();
    cluster.nodes[other].kill();
    load.wait_for_more(100);
    cluster.nodes[other].start();
    cluster.wait_ready();
}

#[test]
fn a_wiped_replica_fetches_the_state_rejoins_and_votes_again() {
    let mut cluster = Cluster::start();
    let load = Workload::start(cluster.client_home(0), "load", 16);
    load.wait_for_more(1000);
    let index = (cluster.primary() + 1) % 4;
    cluster.nodes[index].kill();
    load.wait_for_more(100);
    cluster.nodes[index].wipe();
    cluster.nodes[index].start();
    rejoined(&cluster, index);
    votes_are_needed_and_come(&mut cluster, index, &load);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn a_wiped_replica_fetches_the_rows_of_the_state_in_key_order() {
    let setup = Setup::default().limit("checkpoint_interval", 16).limit("window", 32);
    let mut cluster = Cluster::start_with(&setup);
    let load = Workload::start(cluster.client_home(0), "load", 4);
    load.wait_for_more(400);
    let acknowledged = load.finish();
    let index = (cluster.primary() + 1) % 4;
    cluster.nodes[index].kill();
    cluster.nodes[index].wipe();
    cluster.nodes[index].start();
    rejoined(&cluster, index);
    installed_a_state(&cluster, index);
    let log = cluster.nodes[index].log_text();
    assert!(log.contains("fetching the rows in key order"), "{log}");
    assert!(!log.contains("not certified"), "{log}");
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn a_wiped_primary_rejoins_and_votes_again() {
    let mut cluster = Cluster::start();
    let load = Workload::start(cluster.client_home(1), "load", 16);
    load.wait_for_more(200);
    let index = cluster.primary();
    cluster.nodes[index].kill();
    cluster.nodes[index].wipe();
    load.wait_for_more(100);
    cluster.nodes[index].start();
    rejoined(&cluster, index);
    votes_are_needed_and_come(&mut cluster, index, &load);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn a_disk_rolled_back_to_an_old_copy_is_found_out_and_rejoins() {
    // Checkpoints are frequent, so that soon everything that the replica voted for since the copy is stable.
    let setup = Setup::default().limit("checkpoint_interval", 16).limit("window", 32);
    let mut cluster = Cluster::start_with(&setup);
    let load = Workload::start(cluster.client_home(0), "load", 16);
    load.wait_for_more(300);
    let index = (cluster.primary() + 2) % 4;
    let copy = cluster.scratch("copy");
    cluster.nodes[index].stop();
    cluster.nodes[index].save(&copy);
    cluster.nodes[index].start();
    cluster.wait_ready();
    let stable = cluster.nodes[index].status_number("checkpoint").expect("a status");
    // With another replica down each checkpoint needs this one's vote. Otherwise it may be a little slower than the
    // others every time; then no replica keeps its vote, and nothing proves that its disk was rolled back.
    let other = (index + 1) % 4;
    cluster.nodes[other].kill();
    wait::until("some more checkpoints that it signed", || {
        match cluster.nodes[index].status_number("checkpoint")? {
            now if now >= stable + 5 * 16 => Ok(()),
            now => Err(format!("{now} after {stable}")),
        }
    });
    cluster.nodes[other].start();
    cluster.wait_ready();
    cluster.nodes[index].kill();
    load.wait_for_more(100);
    cluster.nodes[index].restore(&copy);
    let path = cluster.scratch("notify");
    let manager = UnixDatagram::bind(&path).expect("a socket in our own directory");
    cluster.nodes[index].start_from_shell(&format!("export NOTIFY_SOCKET='{}'", path.display()));
    rejoined(&cluster, index);
    let log = cluster.nodes[index].log_text();
    assert!(log.contains("rolled back"), "the log does not say what happened");
    // systemd kills a process that reports that it is stopping and then goes on.
    manager.set_nonblocking(true).expect("a socket can be non-blocking");
    let mut told = [0; 256];
    let heard: Vec<_> = std::iter::from_fn(|| {
        let length = manager.recv(&mut told).ok()?;
        Some(String::from_utf8_lossy(&told[..length]).trim().to_owned())
    })
    .collect();
    assert_eq!(heard, ["READY=1", "READY=1"]);
    votes_are_needed_and_come(&mut cluster, index, &load);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

/// Kills one replica, removes a part of its data directory, and starts it again.
fn loses(part: &str) -> (Cluster, Workload, usize) {
    let mut cluster = Cluster::start();
    let load = Workload::start(cluster.client_home(0), "load", 8);
    load.wait_for_more(300);
    let index = (cluster.primary() + 3) % 4;
    cluster.nodes[index].kill();
    std::fs::remove_dir_all(cluster.nodes[index].data().join(part))
        .expect("the directory was there");
    cluster.nodes[index].start();
    (cluster, load, index)
}

#[test]
fn a_replica_that_lost_only_its_journal_rejoins() {
    let (mut cluster, load, index) = loses("journal");
    rejoined(&cluster, index);
    votes_are_needed_and_come(&mut cluster, index, &load);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

#[test]
fn a_replica_that_was_away_while_many_epochs_ended_follows_them_all() {
    // Replica 5 is down. Replica 3, whose successor leads the next epoch, loses its journal again and again. The other
    // four are a quorum.
    let setup = Setup { replicas: 6, ..Setup::default() }.limit("rejoin_interval_ms", 1);
    let mut cluster = Cluster::start_with(&setup);
    let reaches = |cluster: &Cluster, index: usize, epoch: u64| {
        wait::until("the next epoch", || match cluster.nodes[index].status_number("epoch")? {
            now if now >= epoch => Ok(()),
            now => Err(format!("replica {index} is in epoch {now}, not {epoch}")),
        });
    };
    cluster.nodes[5].kill();
    for epoch in 2..=7 {
        cluster.nodes[3].kill();
        std::fs::remove_dir_all(cluster.nodes[3].data().join("journal"))
            .expect("the directory was there");
        cluster.nodes[3].start();
        reaches(&cluster, 0, epoch);
    }
    cluster.nodes[5].start();
    reaches(&cluster, 5, 7);
    cluster.wait_ready();
    cluster.conclave(0, &["put", "epochs", "followed"]).succeeds();

    // The youngest journal has the ends of the epochs before its time, and so outlasts the ledger.
    cluster.nodes[3].stop();
    std::fs::remove_dir_all(cluster.nodes[3].data().join("ledger")).expect("our own directory");
    cluster.nodes[3].start();
    wait::until("the replica to run", || cluster.nodes[3].status());
    let log = cluster.nodes[3].log_text();
    assert!(!log.contains("only the lost ledger told"), "{log}");
}

#[test]
fn a_lost_ledger_beside_a_good_journal_is_fetched_again() {
    let (mut cluster, load, index) = loses("ledger");
    wait::until("the replica to be ready", || cluster.nodes[index].ready());
    votes_are_needed_and_come(&mut cluster, index, &load);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}

/// Waits until the replica has every block from the first on.
fn whole(cluster: &Cluster, index: usize) {
    wait::until("the ledger to be whole from the first block on", || {
        match cluster.nodes[index].status_number("first_block")? {
            1 => Ok(()),
            first => Err(format!("it begins at {first}")),
        }
    });
}

/// Asserts that `ledger verify` checks every block, and does not begin at the certificate of a transferred state.
fn verified_from_the_first_block(cluster: &Cluster, index: usize) {
    let found = cluster.nodes[index].ledger("verify", &["-w", "json"]).succeeds().json();
    assert_eq!(found["blocks_checked"], found["height"], "{found}");
    assert_eq!(found["certified_first_block"], serde_json::Value::Null, "{found}");
}

#[test]
fn the_blocks_below_a_fetched_state_are_filled_in_and_verify_from_the_first_on() {
    // With so short a window a replica that missed two checkpoints is sent the state, and none of the blocks below it.
    let setup = Setup::default().limit("checkpoint_interval", 16).limit("window", 32);
    let mut cluster = Cluster::start_with(&setup);
    let load = Workload::start(cluster.client_home(0), "load", 16);
    load.wait_for_more(1500);
    let first = (cluster.primary() + 1) % 4;
    cluster.nodes[first].kill();
    cluster.nodes[first].wipe();
    cluster.nodes[first].start();
    rejoined(&cluster, first);
    installed_a_state(&cluster, first);
    // A second replica is wiped at once, so that it may ask the first for blocks that the first still lacks.
    let second = (first + 1) % 4;
    cluster.nodes[second].kill();
    cluster.nodes[second].wipe();
    cluster.nodes[second].start();
    rejoined(&cluster, second);
    let acknowledged = load.finish();
    whole(&cluster, first);
    whole(&cluster, second);
    audit::every_replica_has(&mut cluster, &acknowledged);
    for index in 0..4 {
        verified_from_the_first_block(&cluster, index);
    }
}

#[test]
fn status_does_not_advise_to_wait_if_more_than_f_replicas_lost_their_journals() {
    let mut cluster = Cluster::start();
    cluster.conclave(0, &["put", "before", "1"]).succeeds();
    cluster.stop_all();
    for index in [1, 2] {
        cluster.nodes[index].wipe();
    }
    cluster.start_all();
    wait::until("the loss to be told", || {
        let told = cluster.conclave(0, &["status"]);
        let of_replicas = told.stderr.matches("lost its journal").count();
        let final_ = told.code == 5 && told.stderr.contains("waiting does not help");
        (final_ && of_replicas == 2).then_some(()).ok_or_else(|| format!("{told:?}"))
    });
    let reason = cluster.nodes[1].ready().expect_err("a replica that casts no votes is not ready");
    assert!(reason.contains("since 20") && reason.contains("as soon as 3 of them"), "{reason}");
}

#[test]
fn after_all_replicas_were_restored_from_backups_a_home_fails_until_it_accepts_the_loss() {
    let mut cluster = Cluster::start();
    cluster.conclave(0, &["put", "ship", "at sea"]).succeeds();
    cluster.stop_all();
    let copies: Vec<_> = (0..4).map(|index| cluster.scratch(&format!("copy{index}"))).collect();
    for (node, copy) in cluster.nodes.iter().zip(&copies) {
        node.save(copy);
    }
    cluster.start_all();
    cluster.wait_ready();
    for place in ["in port", "unloaded", "at sea again"] {
        let put = cluster.conclave(0, &["put", "ship", place]).succeeds();
        assert!(!put.stderr.contains("went back"), "{}", put.stderr);
    }
    cluster.stop_all();
    for (node, copy) in cluster.nodes.iter().zip(&copies) {
        node.restore(copy);
    }
    cluster.start_all();
    cluster.wait_ready();
    let record = cluster.client_home(0).join("session.json.height");
    let (unaware, path) =
        (std::fs::read(&record).expect("a proven height"), record.to_string_lossy());
    let refused = |line: &str| {
        let outcome = cluster.conclave(0, &Vec::from_iter(line.split(' ')));
        assert!(outcome.code != 0 && outcome.stdout.is_empty(), "{line}: {outcome:?}");
        outcome.says(&["the ledger went back", &path]);
    };
    // A history comes last, because it adds blocks, which hide the loss from a later read.
    let reads = ["get ship", "get s --prefix", "watch ship", "get ship --at now", "history ship"];
    for line in reads {
        // Each command has to notice the loss by itself.
        std::fs::write(&record, &unaware).expect("our own file");
        refused(line);
    }
    // A client that never saw a higher block cannot know, and makes the ledger longer than it ever was.
    for _ in 0..8 {
        assert_eq!(cluster.conclave(1, &["put", "other", "1"]).succeeds().stderr, "");
    }
    let others =
        ["put ship lost", "lock l -- echo held", "block 1", "get ship --consistency stale"];
    reads.into_iter().chain(others).for_each(refused);
    cluster.conclave(0, &["status"]).succeeds();
    assert!(cluster.conclave(0, &["doctor"]).exits(5).stdout.contains("the ledger went back"));

    std::fs::remove_file(&record).expect("our own file");
    assert_eq!(cluster.conclave(0, &["get", "ship"]).succeeds().stdout, "ship\nat sea\n");
}

/// Exchanges the journal of a stopped replica with what lies under this name, as mounting a disk or failing to does.
fn swap_journal(cluster: &Cluster, index: usize) {
    let journal = cluster.nodes[index].data().join("journal");
    let [hidden, between] =
        ["hidden", "between"].map(|it| cluster.scratch(&format!("{it}{index}")));
    std::fs::create_dir_all(&hidden).expect("our own directory");
    for (from, to) in [(&journal, &between), (&hidden, &journal), (&between, &hidden)] {
        std::fs::rename(from, to).expect("our own directory");
    }
}

fn restart_with_other_journal(cluster: &mut Cluster, index: usize) {
    cluster.nodes[index].kill();
    swap_journal(cluster, index);
    cluster.nodes[index].start();
}

fn until_logged(cluster: &Cluster, index: usize, words: &str, times: usize) {
    wait::until(&format!("the log to say {words:?}"), || {
        let log = cluster.nodes[index].log_text();
        if log.matches(words).count() == times { Ok(()) } else { Err(log) }
    });
}

#[test]
fn replicas_that_started_before_their_journals_were_mounted_take_them_back() {
    for setup in [Setup::default(), Setup::tendermint()] {
        let mut cluster = Cluster::start_with(&setup);
        cluster.conclave(0, &["put", "before", "1"]).succeeds();
        cluster.stop_all();
        [1, 2].into_iter().for_each(|index| swap_journal(&cluster, index));
        cluster.start_all();
        let reason = "only 2 of them have their journals";
        until_logged(&cluster, 0, reason, 1);
        assert!(cluster.nodes[0].ready().is_err_and(|said| said.contains(reason)));

        // One disk is mounted while its replica runs.
        swap_journal(&cluster, 2);
        assert_eq!(cluster.nodes[2].wait_for_exit().code(), Some(6));
        restart_with_other_journal(&mut cluster, 1);
        cluster.nodes[2].start();
        until_logged(&cluster, 2, "takes the place of a newer one", 1);
        cluster.conclave(0, &["--timeout", "60s", "put", "after", "2"]).succeeds();
        cluster.wait_ready();

        // The journal below the mount does not account for the votes since.
        restart_with_other_journal(&mut cluster, 1);
        until_logged(&cluster, 1, "and the ledger has seen write", 1);
    }
}

#[test]
fn a_journal_is_not_taken_back_after_its_replica_has_voted_with_another() {
    let mut cluster = Cluster::start();
    restart_with_other_journal(&mut cluster, 1);
    rejoined(&cluster, 1);
    // The status shows the new epoch before the replica has voted in it. This put needs its votes.
    cluster.nodes[3].kill();
    cluster.conclave(0, &["--timeout", "60s", "put", "k", "v"]).succeeds();
    restart_with_other_journal(&mut cluster, 1);
    until_logged(&cluster, 1, "and the ledger has seen write", 1);
}

#[test]
fn a_replica_whose_data_is_deleted_under_it_stops_and_says_so() {
    let mut cluster = Cluster::start_with(&Setup::raft());
    for (node, name) in cluster.nodes.iter_mut().zip(["", "ledger", "journal/write-ahead"]) {
        let path = node.data().join(name);
        let removed = std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path));
        removed.expect("our own files");
    }
    for node in &mut cluster.nodes {
        assert_eq!(node.wait_for_exit().code(), Some(6));
        assert!(node.log_text().contains("while the replica ran"), "{}", node.log_text());
    }
}
