//! The requests that a replica answers, and the answers that it signs.

use conclave_client::{Client, ClientError};
use conclave_config::home::client_config::ClientHome;
use conclave_crypto::digest::Digest;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::RequestBody;
use conclave_protocol::types::{RequestNumber, SessionId};
use conclave_protocol::wire;
use conclave_tests::quic::block_on;
use conclave_tests::raw_client::RawClient;
use conclave_tests::{Cluster, wait};
use std::time::{Duration, Instant};

/// Writes whose signatures are counted.
const WRITES: u8 = 100;

/// A backup, which is sent only copies of requests.
const BACKUP: usize = 1;

/// Returns the height of the replica's ledger, and asserts that no other answer comes before.
async fn height(client: &mut RawClient) -> u64 {
    client.ask([ClientFrame::Status { token: 1 }]).await;
    match client.answer().await {
        NodeFrame::Status { status, .. } => status.height.0,
        other @ (NodeFrame::Replies(_) | NodeFrame::Busy { .. } | NodeFrame::EpochEnds(_)) => {
            panic!("nobody asked for {other:?}")
        }
    }
}

/// Returns the requests that the replica's next frame answers.
async fn answered(client: &mut RawClient) -> Vec<Digest> {
    let NodeFrame::Replies(replies) = client.answer().await else { panic!("no answers") };
    replies.results.iter().map(|entry| entry.request).collect()
}

fn put(number: u64) -> RequestBody {
    RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(number),
        acknowledged: RequestNumber(0),
        operations: wire::encode(&Transaction::put(b"k", b"v")),
    }
}

#[test]
fn a_backup_answers_a_request_of_a_detached_session_only_if_it_is_sent_again() {
    let cluster = Cluster::start();
    block_on(async {
        let mut client = RawClient::connect(&cluster, 1, BACKUP).await;
        let open = RequestBody::OpenSession { opened: 0, close: None, nonce: [7; 16] };
        let open = client.sign(open);
        client.ask([ClientFrame::Submit { request: open, resent: false }]).await;
        let NodeFrame::Replies(_) = client.answer().await else {
            panic!("every client hears that its session is open")
        };
        client.ask([ClientFrame::Detach { session: SessionId(1) }]).await;
        let requests = [1, 2].map(|number| client.sign(put(number)));
        for request in &requests {
            let before = height(&mut client).await;
            client.ask([ClientFrame::Submit { request: request.clone(), resent: false }]).await;
            let end = Instant::now() + wait::DEADLINE;
            while height(&mut client).await <= before {
                assert!(Instant::now() < end, "the request was not executed in time");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        let [_, last] = requests;
        let digest = last.digest();
        client.ask([ClientFrame::Submit { request: last, resent: true }]).await;
        let answered = answered(&mut client).await;
        assert_eq!(answered, [digest], "only the request that was sent again is answered");
        client.leave().await;
    });
}

/// The primary may get a session's first request, and have it executed, before the backups get the client's Attach.
#[test]
fn a_backup_answers_a_new_session_whose_attach_is_late() {
    let cluster = Cluster::start();
    block_on(async {
        let mut backup = RawClient::connect(&cluster, 1, BACKUP).await;
        let open = backup.sign(RequestBody::OpenSession { opened: 0, close: None, nonce: [7; 16] });
        backup.ask([ClientFrame::Submit { request: open.clone(), resent: false }]).await;
        assert_eq!(answered(&mut backup).await, [open.digest()]);

        let mut primary = RawClient::connect(&cluster, 1, 0).await;
        let first = primary.sign(put(1));
        primary.ask([ClientFrame::Submit { request: first.clone(), resent: false }]).await;
        // The backup may have forwarded the opening twice while the cluster started, and then it is answered twice.
        let mut answer = answered(&mut backup).await;
        while answer == [open.digest()] {
            answer = answered(&mut backup).await;
        }
        assert_eq!(answer, [first.digest()]);
        primary.leave().await;
        backup.leave().await;
    });
}

/// Returns how many signatures the replicas make for [`WRITES`] writes of a client that connects with `connect`.
async fn signatures_for(
    cluster: &Cluster,
    connect: fn(ClientHome) -> Result<Client, ClientError>,
    expect_receipts: bool,
) -> f64 {
    let made = || {
        let of = |node: &conclave_tests::node::Node| node.metric("conclave_signatures_made_total");
        cluster.nodes.iter().map(|node| of(node).expect("metrics")).sum::<f64>()
    };
    let home = ClientHome::load(cluster.client_home(0)).expect("a home");
    let client = connect(home).expect("a client");
    client.put(b"first", b"opens the session").await.expect("written");
    let before = made();
    // One after the other, so that both ways make as many blocks.
    for number in 0..WRITES {
        let (_, committed) = client.put(b"k", &[number]).await.expect("written");
        assert_eq!(committed.receipt().is_some(), expect_receipts);
    }
    client.close().await;
    made() - before
}

#[test]
fn writes_without_receipts_cost_the_replicas_fewer_signatures() {
    let cluster = Cluster::start();
    cluster.wait_ready();
    block_on(async {
        let with = signatures_for(&cluster, Client::connect, true).await;
        let without = signatures_for(&cluster, Client::connect_without_receipts, false).await;
        assert!(without < with, "{without} signatures without receipts, {with} with them");
    });
}
