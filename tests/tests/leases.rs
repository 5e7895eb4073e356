//! Leases on real replicas, by the command and by the library.
#![allow(clippy::unwrap_used, reason = "a test whose own cluster refuses it fails")]

use conclave_client::internal::SessionTurn;
use conclave_client::{Client, LeaseLost};
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::kv::call::LeaseId;
use conclave_tests::{Cluster, CommandOutcome, Setup, wait};
use std::time::{Duration, Instant};

#[test]
fn with_pbft_a_lease_ends_by_revocation_or_by_votes_in_a_new_view() {
    leases_end(Setup::default());
}

#[test]
fn with_raft_a_lease_ends_by_revocation_or_by_the_vote_of_a_new_leader() {
    leases_end(Setup::raft());
}

/// A paused process of the home keeps the turn to open a session, and the renewal is the first request in the queue.
#[test]
fn a_renewal_with_a_long_timeout_does_not_hold_up_other_requests() {
    let cluster = Cluster::start_with(&Setup::raft());
    let home = ClientHome::load(cluster.client_home(0)).unwrap();
    let _paused = SessionTurn::take(&home.config.session).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(home).unwrap().with_timeout(Duration::from_secs(4));
        let patient = client.clone().with_timeout(Duration::from_secs(3_600));
        tokio::spawn(async move { patient.renew_lease(LeaseId(7)).await });
        // On a busy machine a put can time out before the session is open.
        for _ in 0..5 {
            if client.put(b"k", b"v").await.is_ok() {
                return;
            }
        }
        panic!("the puts wait for the renewal");
    });
}

fn leases_end(setup: Setup) {
    let mut cluster = Cluster::start_with(&Setup { roles: vec![(1, "writer", "acme/")], ..setup });
    let long = grant(&cluster, "1h");
    run(&cluster, &["put", "kept", "value", "--lease", &long]);
    let left = run(&cluster, &["lease", "timetolive", &long, "--keys"]);
    assert!(left.contains("TTL(3600s), remaining(3") && left.ends_with("keys([kept])\n"), "{left}");
    assert_eq!(run(&cluster, &["lease", "list"]), format!("found 1 leases\n{long}\n"));
    conclave(&cluster, 1, &["lease", "revoke", &long]).exits(4).says(&["prefix"]);
    conclave(&cluster, 1, &["lease", "keep-alive", &long]).exits(4).says(&["prefix"]);
    conclave(&cluster, 0, &["put", "key", "value", "--lease", "7"]).exits(4).says(&["not exist"]);
    a_holder_learns_of_a_revocation(&cluster);

    // On a busy machine the lease may end before its key is attached.
    let mut ttl_s = 1_u64;
    let (short, granted) = wait::until("a key with a short lease", || {
        ttl_s += 1;
        let (granted, lease) = (Instant::now(), grant(&cluster, &ttl_s.to_string()));
        let put = conclave(&cluster, 0, &["put", "--lease", &lease, "brief", "value"]);
        if put.code == 0 { Ok((lease, granted)) } else { Err(put.stderr) }
    });
    let primary = cluster.primary();
    cluster.nodes[primary].kill();
    wait::until("the end of the short lease", || {
        let found = run(&cluster, &["get", "brief"]);
        if found.is_empty() { Ok(()) } else { Err(found) }
    });
    assert!(granted.elapsed() >= Duration::from_secs(ttl_s));
    assert!(run(&cluster, &["lease", "timetolive", &short]).ends_with("already expired\n"));
    let renewed = run(&cluster, &["lease", "keep-alive", "--once", &long]);
    assert_eq!(renewed, format!("lease {long} keepalived with TTL(3600)\n"));
    assert_eq!(run(&cluster, &["get", "kept"]), "kept\nvalue\n");
    assert_eq!(run(&cluster, &["lease", "revoke", &long]), format!("lease {long} revoked\n"));
    assert_eq!(run(&cluster, &["get", "kept"]), "");
}

fn a_holder_learns_of_a_revocation(cluster: &Cluster) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::connect(ClientHome::load(cluster.client_home(0)).unwrap()).unwrap();
        let client = client.with_timeout(wait::DEADLINE);
        let mut lease = client.grant_lease(Duration::from_secs(3_600), None).await.unwrap();
        let (found, missing) =
            tokio::join!(client.renew_lease(lease.id), client.renew_lease(LeaseId(7)));
        assert!(found.unwrap().unwrap().valid_until > lease.valid_until);
        assert_eq!(missing.unwrap(), None, "each of the gathered renewals has its own outcome");
        client.revoke_lease(lease.id).await.unwrap();
        // As if half of its time had passed, so that the next renewal is due.
        lease.valid_until -= lease.ttl / 2;
        assert_eq!(client.keep_alive(lease).lost().await, LeaseLost::Ended);
        client.close().await;
    });
}

fn grant(cluster: &Cluster, ttl: &str) -> String {
    run(cluster, &["lease", "grant", ttl]).split(' ').nth(1).unwrap().to_owned()
}

fn run(cluster: &Cluster, words: &[&str]) -> String {
    conclave(cluster, 0, words).succeeds().stdout
}

fn conclave(cluster: &Cluster, client: usize, words: &[&str]) -> CommandOutcome {
    cluster.conclave(client, &[&["--timeout", "60s"], words].concat())
}
