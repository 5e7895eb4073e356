//! A healthy cluster keeps its primary, whatever its clients do.

use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::{RequestBody, SignedRequest};
use conclave_protocol::types::{RequestNumber, SessionId};
use conclave_tests::quic::block_on;
use conclave_tests::raw_client::RawClient;
use conclave_tests::{Cluster, Setup, wait};
use std::time::{Duration, Instant};

/// Starts a cluster with a view-change timeout that a busy machine does not reach. A request that a replica waits for
/// in vain still runs into it, since [`nothing_pending`] waits longer.
fn cluster() -> Cluster {
    Cluster::start_with(&Setup {
        limits: vec![("view_change_timeout_ms", 4_000)],
        in_memory: true,
        ..Setup::default()
    })
}

/// Asserts that no replica has left its first view or suspected its primary.
fn assert_steady(cluster: &Cluster) {
    for node in &cluster.nodes {
        let status = node.status().expect("a status");
        assert_eq!((&status["view"], &status["view_changes"]), (&0.into(), &0.into()), "{status}");
        assert!(status["last_suspicion"].is_null(), "{status}");
    }
}

/// Waits until no replica has a pending request, as one that waits for a decided request would.
fn nothing_pending(cluster: &Cluster) {
    for node in &cluster.nodes {
        wait::until("nothing to be pending", || match node.status_number("pending")? {
            0 => Ok(()),
            pending => Err(format!("{pending} requests wait at {}", node.home.display())),
        });
    }
}

#[test]
fn commands_in_a_loop_leave_the_primary_in_place() {
    let cluster = cluster();
    for i in 0..100 {
        let key = format!("k/{i}");
        cluster.conclave(0, &["put", &key, "v"]).succeeds();
        cluster.conclave(0, &["delete", &key]).succeeds();
    }
    nothing_pending(&cluster);
    assert_steady(&cluster);
}

#[test]
fn a_client_that_replays_requests_to_backups_is_throttled_and_deposes_no_primary() {
    let cluster = cluster();
    let leader = cluster.primary();
    let old: Vec<SignedRequest> = block_on(async {
        let mut primary = RawClient::connect(&cluster, 1, leader).await;
        let open =
            primary.sign(RequestBody::OpenSession { opened: 0, close: None, nonce: [7; 16] });
        let mut sent = vec![open];
        sent.extend((1..=200).map(|number| {
            primary.sign(RequestBody::Submit {
                session: SessionId(1),
                number: RequestNumber(number),
                acknowledged: RequestNumber(0),
                operations: Transaction::put("old", b"x").encode(),
            })
        }));
        for request in &sent {
            primary.ask([ClientFrame::Submit { request: request.clone(), resent: false }]).await;
        }
        // A request that is sent again is answered from the ledger, once it is executed.
        let last = sent.last().expect("some").clone();
        loop {
            primary.ask([ClientFrame::Submit { request: last.clone(), resent: true }]).await;
            if let NodeFrame::Replies(replies) = primary.answer().await
                && replies.results.iter().any(|entry| entry.request == last.digest())
            {
                break;
            }
        }
        primary.leave().await;
        sent
    });
    let waited = block_on(async {
        let mut waited = Duration::ZERO;
        for backup in (0..4).filter(|id| *id != leader) {
            let mut client = RawClient::connect(&cluster, 1, backup).await;
            let start = Instant::now();
            for _ in 0..3 {
                let replay =
                    old.iter().map(|it| ClientFrame::Submit { request: it.clone(), resent: false });
                client.ask(replay).await;
            }
            // The first question may have been read together with the replays.
            for token in 1..=2 {
                client.ask([ClientFrame::Status { token }]).await;
                while !matches!(client.answer().await, NodeFrame::Status { .. }) {}
            }
            waited = waited.max(start.elapsed());
            client.leave().await;
        }
        waited
    });
    assert!(
        waited > Duration::from_millis(500),
        "the client was not throttled: it waited {waited:?}"
    );
    nothing_pending(&cluster);
    assert_steady(&cluster);
}
