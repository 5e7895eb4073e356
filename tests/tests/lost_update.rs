//! A read between two puts of one block, and a later compare with the revision that it saw.
#![allow(clippy::unwrap_used, reason = "a test whose own cluster refuses it fails")]

use conclave_client::{Client, script};
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::version::ClusterVersion;
use conclave_tests::{Cluster, wait};

/// Reads between two puts of one block that the test has to meet.
const CASES: usize = 3;

#[test]
fn a_compare_of_mod_fails_if_the_block_of_the_read_changed_the_key_again() {
    let cluster = Cluster::start();
    wait::until("the switch", || {
        let rows = cluster.conclave(0, &["status", "-w", "json"]).json();
        let is_governed = rows[0]["governance"]["version"] == ClusterVersion::NEWEST.0;
        if is_governed { Ok(()) } else { Err(rows.to_string()) }
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    let home = ClientHome::load(cluster.client_home(0)).unwrap();
    let client = Client::connect_without_receipts(home).unwrap().with_quorum_reads(false);
    let mut cases = 0;
    wait::until("reads between two puts of one block", || {
        for _ in 0..20 {
            cases += usize::from(runtime.block_on(read_between_puts(&client)));
        }
        if cases >= CASES { Ok(()) } else { Err(format!("{cases} so far")) }
    });
    runtime.block_on(client.close());
}

/// Returns whether the read and both puts were in one block, in this order.
async fn read_between_puts(client: &Client) -> bool {
    // The first three puts keep the primary busy, so that the others share a batch.
    let (.., first, read, second) = tokio::join!(
        client.put(b"x", b""),
        client.put(b"y", b""),
        client.put(b"z", b""),
        client.put(b"k", b"1"),
        client.get(b"k"),
        client.put(b"k", b"2")
    );
    let ((_, first), (seen, _), (_, second)) = (first.unwrap(), read.unwrap(), second.unwrap());
    let now = client.get(b"k").await.unwrap().0.unwrap();
    let Some(seen) = seen.filter(|seen| seen.version != now.version) else { return false };
    let swap = async |revision| {
        let text = format!("mod(\"k\") = \"{revision}\"\n\nput k 3\n\n");
        client.transact(&script::parse(&text).unwrap()).await.unwrap().succeeded
    };
    assert!(!swap(seen.mod_revision).await, "the key has changed since {seen:?} was read");
    assert!(swap(now.mod_revision).await, "a loop of retries ends with the next read");
    seen.value == b"1" && first.height == second.height
}
