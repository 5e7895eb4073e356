//! One traitor of four, as a process of its own, against three correct replicas under load.
//!
//! Each attack begins with the traitor as primary of view 0 and goes on to the end. Each time clients have to go on, no
//! acknowledged write may be lost, the ledgers of the other replicas have to be equal, and these may accuse no replica
//! but the traitor. Where the traitor's signatures prove its fault, they have to accuse it.
//!
//! A replica does not read the proposals of a view that it has left. So one that follows f+1 others out of the view before
//! the false proposal reaches it has no proof.

use conclave_tests::node::Node;
use conclave_tests::traitor::Attack;
use conclave_tests::workload::Acknowledged;
use conclave_tests::{Cluster, Setup, Workload, audit, binaries, command, wait};
use serde_json::Value;
use std::path::PathBuf;

const TRAITOR: usize = 0;

/// Starts the traitor and three correct replicas, and waits until these vote.
fn with_traitor(attack: Attack, setup: &Setup) -> Cluster {
    // Without a switch and notices, the first proposals that the traitor attacks are those of clients.
    let mut cluster = Cluster::generate(&setup.clone().unswitched());
    for (id, node) in cluster.nodes.iter_mut().enumerate() {
        if id == TRAITOR {
            node.start_as_traitor(attack);
        } else {
            node.start();
        }
    }
    for node in &cluster.nodes[1..] {
        wait::until("a correct replica to be ready", || node.ready());
    }
    cluster
}

/// Returns the replicas that each correct replica accuses in its status.
fn accused(cluster: &Cluster) -> Vec<Vec<u64>> {
    let of = |status: &Value| -> Vec<u64> {
        let rows = status["accused"].as_array().into_iter().flatten();
        rows.filter_map(|row| row["replica"].as_u64()).collect()
    };
    let nodes = cluster.nodes[1..].iter();
    nodes.map(|node| node.status().map(|status| of(&status)).unwrap_or_default()).collect()
}

/// Runs a load during the attack, and asserts that the correct replicas have every acknowledged write. The load goes
/// on until `is_felt` has seen the attack.
fn survives(attack: Attack, writes: u64, is_felt: impl Fn(&Cluster) -> bool) -> Cluster {
    let mut cluster = with_traitor(attack, &Setup::default());
    let load = Workload::start(cluster.client_home(0), attack.name(), 16);
    wait::until("the attack to show", || {
        is_felt(&cluster).then_some(()).ok_or(attack.name().to_owned())
    });
    load.wait_for_more(writes);
    let acknowledged = load.finish();
    for (id, culprits) in accused(&cluster).into_iter().enumerate() {
        assert!(culprits.iter().all(|it| *it == TRAITOR as u64), "{} accuses {culprits:?}", id + 1);
    }
    ends(&mut cluster, &acknowledged);
    cluster
}

/// For attacks whose messages are each valid, so that no correct replica counts them.
fn has_lied(cluster: &Cluster) -> bool {
    cluster.nodes[TRAITOR].log_text().contains(conclave_config::scenario::HAS_LIED)
}

/// Kills the traitor, and checks the other ledgers once a correct primary has served a write.
fn ends(cluster: &mut Cluster, acknowledged: &Acknowledged) {
    cluster.nodes[TRAITOR].kill();
    cluster.conclave(0, &["--timeout", "60s", "put", "the-traitor", "is gone"]).succeeds();
    audit::every_running_replica_has(cluster, acknowledged);
}

/// How often an attack shows its lie.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lie {
    /// Until the traitor is replaced as the primary.
    AsPrimary,
    Endless,
}

/// Whether this replica has left the first view, and not for a contradiction that it saw.
fn has_left_without_proof(node: &Node) -> bool {
    node.status().is_ok_and(|status| {
        status["view"] != 0 && status["last_suspicion"]["reason"] != "contradiction"
    })
}

/// Checks what [`survives`] checks, and that every correct replica that saw the lie holds evidence that shows any third party
/// which replica lied.
fn is_proven(attack: Attack, lie: Lie, words: &str) {
    let mut cluster = with_traitor(attack, &Setup::default());
    let load = Workload::start(cluster.client_home(0), attack.name(), 16);
    let holders: Vec<usize> = wait::until("the replicas that saw the lie to hold proof", || {
        let accused = accused(&cluster);
        let (holders, others): (Vec<_>, Vec<_>) =
            (1..cluster.nodes.len()).partition(|id| !accused[id - 1].is_empty());
        let missed_it =
            |id: &usize| lie == Lie::AsPrimary && has_left_without_proof(&cluster.nodes[*id]);
        if !holders.is_empty() && others.iter().all(missed_it) {
            return Ok(holders);
        }
        Err(format!("{accused:?}, {} acknowledged", load.acknowledged()))
    });
    load.wait_for_more(100);
    let acknowledged = load.finish();
    let listed = cluster.conclave(0, &["evidence", "list", "-w", "json"]).succeeds().json();
    let rows = listed.as_array().expect("a list");
    assert!(!rows.is_empty() && rows.iter().all(|row| row["replica"] == 0), "{listed}");
    let shown = cluster.conclave(0, &["status"]).succeeds().stdout;
    assert!(shown.contains("against"), "{shown}");
    let fetched = cluster.scratch("fetched.evidence");
    let out = fetched.to_string_lossy();
    for which in ["0", rows[0]["file"].as_str().expect("a name")] {
        cluster.conclave(0, &["evidence", "get", which, "--out", &out]).succeeds();
        assert_eq!(verify(&cluster, &fetched).succeeds().json()["replica"], 0);
    }

    ends(&mut cluster, &acknowledged);
    let genesis = cluster.genesis();
    let organization = conclave_config::genesis::load(&genesis).expect("testnet wrote the genesis");
    let organization = organization.membership.members[TRAITOR].organization.clone();
    for node in holders.iter().map(|id| &cluster.nodes[*id]) {
        let files = evidence_files(&node.data());
        assert!(!files.is_empty(), "no file in {}", node.home.display());
        for file in &files {
            let proven = verify(&cluster, file).succeeds().json();
            assert_eq!(proven["organization"], Value::from(organization.clone()));
            let statement = proven["statement"].as_str().unwrap_or_default();
            assert!(statement.contains(words), "{statement}");
        }
        // A file of which any one byte was changed proves nothing.
        let bytes = std::fs::read(&files[0]).expect("a file");
        for at in (0..bytes.len()).step_by(bytes.len().div_ceil(5)) {
            let mut changed = bytes.clone();
            changed[at] ^= 4;
            let path = cluster.scratch("changed.evidence");
            std::fs::write(&path, changed).expect("our own directory");
            verify(&cluster, &path).exits(1).says(&["proves nothing"]);
        }
        let home = node.home.to_string_lossy();
        let listed = cluster.conclave(0, &["evidence", "list", &home, "-w", "json"]);
        let listed = listed.succeeds().json();
        assert_eq!(listed.as_array().map(Vec::len), Some(files.len()), "{listed}");
        assert_eq!(node.log_text().matches("no correct replica signs").count(), files.len());
    }
    // A replica still has its evidence after it starts again, also if its ledger was damaged and moved away.
    let node = &mut cluster.nodes[holders[0]];
    let proofs = evidence_files(&node.data()).len();
    restart_with_proofs(node, proofs);
    let ledger = node.data().join("ledger");
    let aside = ledger.with_extension("damaged");
    std::fs::rename(&ledger, &aside).expect("our own directory");
    restart_with_proofs(node, proofs);
    std::fs::remove_dir_all(&ledger).expect("our own directory");
    std::fs::rename(&aside, &ledger).expect("our own directory");
    // Until the organization has explained the lie.
    for file in evidence_files(&node.data()) {
        let name = file.file_name().expect("a name").to_string_lossy();
        let arguments = ["repair", "explain", &name, "--home", &node.home.to_string_lossy()];
        command::run(&binaries::conclave_node(), arguments).succeeds();
    }
    restart_with_proofs(node, 0);
}

/// Starts a replica, asserts how many proofs it counts, and stops it.
#[track_caller]
fn restart_with_proofs(node: &mut Node, expected: usize) {
    node.start();
    wait::until("the replica to run", || node.status());
    let held = node.metric("conclave_evidence").expect("it serves metrics");
    node.stop();
    assert_eq!(held.to_string(), expected.to_string());
}

fn verify(cluster: &Cluster, file: &std::path::Path) -> conclave_tests::CommandOutcome {
    let (file, genesis) = (file.to_string_lossy(), cluster.genesis());
    let genesis = genesis.to_string_lossy();
    cluster.conclave(0, &["evidence", "verify", &file, "--genesis", &genesis, "-w", "json"])
}

fn evidence_files(data: &std::path::Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(data.join("evidence")) else { return Vec::new() };
    entries.map(|entry| entry.expect("a readable directory").path()).collect()
}

#[test]
fn an_equivocating_primary_is_proven_and_replaced() {
    is_proven(Attack::Equivocate, Lie::AsPrimary, "two PRE-PREPAREs");
}

#[test]
fn a_primary_that_proposes_what_no_client_signed_is_proven_and_replaced() {
    is_proven(Attack::ForgedRequests, Lie::AsPrimary, "did not sign");
}

#[test]
fn a_replica_that_sends_two_view_changes_is_proven() {
    is_proven(Attack::ViewChanges, Lie::Endless, "two different VIEW-CHANGEs");
}

#[test]
fn a_replica_that_vouches_for_two_states_is_proven() {
    is_proven(Attack::Checkpoints, Lie::Endless, "two different CHECKPOINTs");
}

#[test]
fn a_silent_primary_is_replaced() {
    let cluster = survives(Attack::Silent, 300, |cluster| {
        cluster.nodes[1].status_number("view").is_ok_and(|view| view > 0)
    });
    assert!(
        evidence_files(&cluster.nodes[1].data()).is_empty(),
        "a silent primary leaves no evidence"
    );
}

#[test]
fn conflicting_votes_of_one_replica_change_nothing() {
    drop(survives(Attack::VoteEquivocator, 500, has_lied));
}

#[test]
fn floods_of_bad_signatures_bad_frames_and_questions_stop_nobody() {
    drop(survives(Attack::Spam, 400, has_lied));
    for (attack, reason) in
        [(Attack::CorruptSignatures, "signature"), (Attack::Malformed, "malformed")]
    {
        let refused =
            format!(r#"conclave_peer_messages_refused_total{{peer="0",reason="{reason}"}}"#);
        drop(survives(attack, 400, |cluster| {
            cluster.nodes[1].metric(&refused).is_ok_and(|count| count > 0.0)
        }));
    }
}

#[test]
fn a_slow_primary_is_replaced_though_it_stays_below_the_timeout() {
    // Delays are compared over 64 requests, at most 8 of one client.
    let setup = Setup { clients: 10, ..Setup::default() };
    let mut cluster = with_traitor(Attack::Slow, &setup);
    let loads: Vec<Workload> = (0..setup.clients)
        .map(|client| Workload::start(cluster.client_home(client), &format!("slow{client}"), 16))
        .collect();
    wait::until("another primary", || match cluster.nodes[1].status_number("view")? {
        0 => Err("the slow one leads".to_owned()),
        _ => Ok(()),
    });
    loads[0].wait_for_more(100);
    let mut acknowledged = Acknowledged::default();
    for load in loads {
        acknowledged.merge(load.finish());
    }
    ends(&mut cluster, &acknowledged);
}
