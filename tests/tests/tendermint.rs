//! A cluster that runs Tendermint: the commands that work with PBFT, and the differences.

use conclave_tests::node::Node;
use conclave_tests::traitor::Attack;
use conclave_tests::{Cluster, CommandOutcome, Running, Setup, Workload, audit, binaries, wait};
use std::process::Command;

#[test]
fn a_cluster_proves_writes_readmits_a_wiped_replica_and_replaces_a_liar() {
    let mut cluster = Cluster::start_with(&Setup::tendermint());
    let genesis = cluster.genesis().to_string_lossy().into_owned();
    let receipt = cluster.scratch("receipt").to_string_lossy().into_owned();
    run(&cluster, &["put", "ship/1", "at sea", "--receipt", &receipt]);
    status_names_round_and_proposer(&cluster);
    a_watch_sees_a_lease_run_out(&cluster);

    let load = Workload::start(cluster.client_home(1), "load", 4);
    wait::until("every replica to propose", || cluster.nodes.iter().try_for_each(has_proposed));
    a_wiped_replica_rejoins(&mut cluster, &load);
    a_liar_is_proven_and_replaced(&mut cluster);
    load.wait_for_more(20);
    let acknowledged = load.finish();

    assert_eq!(run(&cluster, &["get", "ship/1"]).stdout, "ship/1\nat sea\n");
    let later = cluster.scratch("later").to_string_lossy().into_owned();
    run(&cluster, &["put", "ship/1", "in port", "--receipt", &later]);
    for receipt in [receipt, later] {
        cluster.conclave(0, &["receipt", "verify", &receipt, "--genesis", &genesis]).succeeds();
    }
    audit::every_replica_has(&mut cluster, &acknowledged);
}

fn status_names_round_and_proposer(cluster: &Cluster) {
    wait::until("one proposer and three validators", || {
        let table = cluster.conclave(0, &["status"]).stdout;
        let counts = ["round", "proposer", "validator"].map(|word| table.matches(word).count());
        if counts[0] > 0 && counts[1..] == [1, 3] { Ok(()) } else { Err(table) }
    });
    let status = cluster.nodes[0].status().expect("a status");
    assert!(status["round"].is_u64() && status["proposer"].is_u64(), "{status}");
    assert_eq!((&status["round"], &status["proposer"]), (&status["view"], &status["primary"]));
}

fn a_watch_sees_a_lease_run_out(cluster: &Cluster) {
    let mut watch = Command::new(binaries::conclave());
    watch.arg("--home").arg(cluster.client_home(0)).args(["watch", "brief", "--rev", "1"]);
    let watch = Running::start(&mut watch, cluster.scratch("watch.out"));
    // On a busy machine the lease may end before its key is attached.
    let mut ttl_s = 1_u64;
    wait::until("a key with a short lease", || {
        ttl_s += 1;
        let granted = run(cluster, &["lease", "grant", &ttl_s.to_string()]).stdout;
        let lease = granted.split(' ').nth(1).expect("the lease's id");
        let put = cluster.conclave(0, &["put", "--lease", lease, "brief", "value"]);
        if put.code == 0 { Ok(()) } else { Err(put.stderr) }
    });
    watch.prints("DELETE");
}

fn has_proposed(node: &Node) -> Result<(), String> {
    let blocks = node.metric("conclave_blocks_proposed_total")?;
    let proposals = node.metric("conclave_step_messages_sent_total{step=\"proposed\"}")?;
    if blocks >= 3.0 && proposals >= blocks { Ok(()) } else { Err(format!("{blocks} blocks")) }
}

fn a_wiped_replica_rejoins(cluster: &mut Cluster, load: &Workload) {
    let epoch = cluster.nodes[0].status_number("epoch").expect("a status");
    cluster.nodes[2].kill();
    load.wait_for_more(50);
    cluster.nodes[2].wipe();
    cluster.nodes[2].start();
    wait::until("the wiped replica to propose in a new epoch", || {
        match cluster.nodes[2].status_number("epoch")? {
            now if now > epoch => has_proposed(&cluster.nodes[2]),
            now => Err(format!("epoch {now}")),
        }
    });
    cluster.wait_ready();
}

fn a_liar_is_proven_and_replaced(cluster: &mut Cluster) {
    cluster.nodes[3].stop();
    cluster.nodes[3].start_as_traitor(Attack::Equivocate);
    let file = cluster.scratch("evidence").to_string_lossy().into_owned();
    let proven = wait::until("evidence against the liar", || {
        let fetched = cluster.conclave(0, &["evidence", "get", "3", "--out", &file, "-w", "json"]);
        if fetched.code == 0 { Ok(fetched.json()) } else { Err(fetched.stderr) }
    });
    assert!(proven["statement"].as_str().is_some_and(|it| it.contains("in round")), "{proven}");
    cluster.nodes[3].kill();
    let heir = cluster.admit(&["--replaces", "3", "--evidence", &file]);
    cluster.wait_changed(&[heir], &[3]);
    wait::until("the new replica to propose", || has_proposed(&cluster.nodes[heir]));
}

fn run(cluster: &Cluster, words: &[&str]) -> CommandOutcome {
    cluster.conclave(0, &[&["--timeout", "60s"], words].concat()).succeeds()
}
