//! Linearizable reads of a PBFT cluster that add no block.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_tests::node::Node;
use conclave_tests::traitor::Attack;
use conclave_tests::{Cluster, Setup, wait};

/// A cluster whose timeout is so long that no read is ordered because the machine is busy.
fn patient() -> Setup {
    Setup::default().unswitched().limit("view_change_timeout_ms", 120_000)
}

/// The linearizable reads that a replica has served without ordering.
fn served(node: &Node) -> f64 {
    node.metric("conclave_reads_total{consistency=\"linearizable\"}").unwrap_or_default()
}

#[test]
fn get_adds_no_block_unless_it_wants_a_receipt() {
    let mut cluster = Cluster::start_with(&patient());
    cluster.conclave(0, &["put", "ship/1", "at sea"]).succeeds();
    let height = cluster.wait_settled(1);
    let reads = |cluster: &Cluster| {
        let get = |arguments: &[&str]| {
            cluster.conclave(1, &[&["--timeout", "2m", "get"], arguments].concat()).succeeds()
        };
        let found = get(&["ship/1", "-w", "json"]).json();
        assert_eq!((&found["value"], &found["height"]), (&"at sea".into(), &height.into()));
        assert_eq!(get(&["ship/", "--prefix"]).stdout, "ship/1\nat sea\n");
        assert_eq!(get(&["ship/2"]).stdout, "");
        assert_eq!(cluster.wait_settled(1), height);
    };
    reads(&cluster);
    cluster.nodes[3].kill();
    reads(&cluster);
    cluster.conclave(1, &["get", "ship/1", "--receipt", "-"]).succeeds();
    cluster.wait_settled(height + 1);
}

#[test]
fn the_library_orders_reads_for_their_receipts_unless_it_is_told_not_to() {
    let cluster = Cluster::start_with(&patient());
    let home = ClientHome::load(cluster.client_home(0)).expect("a client's home");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let client = Client::connect(home).expect("a client");
        let client = client.with_timeout(std::time::Duration::from_secs(120));
        // Together these values are larger than a frame.
        let value = vec![7; 300 << 10];
        client.put(b"k", &value).await.expect("a put");
        let (_, ordered) = client.get(b"k").await.expect("a read");
        assert!(ordered.receipt().is_some());
        let mut readers = tokio::task::JoinSet::new();
        for _ in 0..32 {
            let client = client.clone().with_quorum_reads(true);
            readers.spawn(async move { client.get(b"k").await.expect("a read") });
        }
        for (found, read) in readers.join_all().await {
            assert!(found.is_some_and(|entry| entry.value == value));
            assert!(read.receipt().is_none() && read.height >= ordered.height);
        }
        client.close().await;
    });
}

#[test]
fn a_replica_that_replies_with_old_values_deceives_no_reader() {
    const TRAITOR: usize = 3;
    let mut cluster = Cluster::generate(&patient());
    let signal = cluster.scratch("signal");
    cluster.nodes[..TRAITOR].iter_mut().for_each(Node::start);
    cluster.nodes[TRAITOR].start_as_sleeping_traitor(Attack::StaleReads, &signal);
    cluster.wait_ready();
    cluster.conclave(0, &["put", "k", "old"]).succeeds();
    cluster.wait_settled(1);
    std::fs::write(&signal, "").expect("our own directory");
    let traitor = &cluster.nodes[TRAITOR];
    let (mut round, mut lies) = (0, 0);
    wait::until("the traitor to lie in three reads", || {
        round += 1;
        let value = format!("new{round}");
        cluster.conclave(0, &["--timeout", "2m", "put", "k", &value]).succeeds();
        let before = served(traitor);
        let read = cluster.conclave(1, &["--timeout", "2m", "get", "k", "-w", "json"]);
        let read = read.succeeds().json();
        assert_eq!(read["value"], value.as_str());
        let is_old = Some(traitor.status_number("height")?) < read["mod_revision"].as_u64();
        lies += u32::from(is_old && served(traitor) > before);
        if lies < 3 { Err(format!("{lies} in {round} reads")) } else { Ok(()) }
    });
    std::fs::remove_file(&signal).expect("our own file");
    cluster.wait_settled(1);
}
