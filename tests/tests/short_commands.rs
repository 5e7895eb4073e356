//! A short command continues the session of the one before it, and a home can be copied all the same. It may end before
//! it has reached every replica.
#![allow(clippy::unwrap_used, reason = "a test whose own cluster refuses it fails")]

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_tests::node::Node;
use conclave_tests::proxy::{self, Link};
use conclave_tests::quic::{RawConnection, To, block_on};
use conclave_tests::{Cluster, Setup, binaries, command, wait};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The reply to a put.
#[derive(Debug)]
struct Put {
    version: u64,
    height: u64,
}

/// Runs the same put from any home, so that only its session and number tell one request from another.
fn put(home: &Path) -> Put {
    let home = home.to_str().unwrap();
    let words = ["--home", home, "--timeout", "60s", "-w", "json", "put", "key", "value"];
    let reply = command::run(&binaries::conclave(), words).succeeds().json();
    Put { version: reply["version"].as_u64().unwrap(), height: reply["height"].as_u64().unwrap() }
}

/// Copies the first client's home with `cp -a`.
fn copy(cluster: &Cluster, name: &str) -> PathBuf {
    let (from, to) = (cluster.client_home(0), cluster.base().join(name));
    command::run(Path::new("cp"), [Path::new("-a"), &from, &to]).succeeds();
    to
}

/// The session that a home's first session file names.
fn session(home: &Path) -> u64 {
    let file = std::fs::read(home.join("session.json")).unwrap();
    serde_json::from_slice::<serde_json::Value>(&file).unwrap()["session"].as_u64().unwrap()
}

/// Waits until a put, after `prepare`, adds this many blocks beside checkpoints. On a slow machine a client repeats its
/// request, which may add one more.
fn adds_blocks(cluster: &Cluster, expected: usize, prepare: impl Fn()) {
    wait::until(&format!("a put that adds {expected} blocks"), || {
        prepare();
        let before = cluster.wait_settled(1);
        let after = cluster.wait_settled(put(&cluster.client_home(0)).height);
        let has_requests = |height: &u64| {
            let block = cluster.conclave(1, &["block", &height.to_string(), "-w", "json"]);
            !block.succeeds().json()["transactions"].as_array().unwrap().is_empty()
        };
        let added = (before + 1..=after).filter(has_requests).count();
        (added == expected).then_some(()).ok_or_else(|| format!("it added {added}"))
    });
}

/// Writes through the library, which closes the last session and hands on none.
fn put_without_handover(home: &Path) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::connect(ClientHome::load(home).unwrap()).unwrap();
        let client = client.with_timeout(wait::DEADLINE);
        client.put(b"other", b"value").await.unwrap();
        client.close().await;
    });
}

#[test]
fn a_put_adds_one_block_after_a_handover_and_otherwise_two() {
    for setup in [Setup::default(), Setup::raft()] {
        let cluster = Cluster::start_with(&setup);
        let home = cluster.client_home(0);
        adds_blocks(&cluster, 1, || _ = put(&home));
        adds_blocks(&cluster, 2, || put_without_handover(&home));
    }
}

#[test]
fn before_the_switch_every_put_opens_a_session() {
    let cluster = Cluster::start_with(&Setup::raft().unswitched());
    let home = cluster.client_home(0);
    for count in 1..=2 {
        assert_eq!((put(&home).version, session(&home)), (count, count));
    }
}

#[test]
fn each_put_of_a_copied_or_restored_home_executes_once() {
    for setup in [Setup::default(), Setup::raft()] {
        let cluster = Cluster::start_with(&setup);
        let home = cluster.client_home(0);
        let mut version = put(&home).version;
        let mut put_once = |home: &Path| {
            version += 1;
            assert_eq!(put(home).version, version, "{}", home.display());
        };
        let [early, late, closed] = ["early", "late", "closed"].map(|name| copy(&cluster, name));
        // The copies find their number used by the last put, and by one long before it.
        put_once(&home);
        put_once(&early);
        put_once(&home);
        put_once(&late);
        assert_eq!([&home, &early, &late].map(|home| session(home)), [1, 2, 3]);

        put_without_handover(&home);
        cluster.wait_settled(1);
        put_once(&closed);
        put_once(&home);

        let twins: Vec<PathBuf> = (0..4).map(|n| copy(&cluster, &format!("twin{n}"))).collect();
        let mut versions: Vec<u64> = std::thread::scope(|scope| {
            let thrice = |home| scope.spawn(move || [(); 3].map(|()| put(home).version));
            let running: Vec<_> = twins.iter().map(PathBuf::as_path).map(thrice).collect();
            running.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        versions.push(put(&home).version);
        versions.sort_unstable();
        assert_eq!(versions, Vec::from_iter(version + 1..=version + 13));
    }
}

#[test]
fn a_gateway_writes_after_more_jobs_than_its_key_may_have_sessions() {
    let cluster = Cluster::start_with(&Setup::raft());
    let script = r#"cp -a net/client0 image; mkfifo input; conclave --home net/client0 gateway --socket socket --stop-on-eof <input & exec 3>input
        put() { curl -sSf --retry 50 --retry-delay 1 $@ --unix-socket socket http://localhost/v3/kv/put -d '{"key":"YQ=="}'; }
        put --retry-all-errors
        seq 260 | xargs -P2 -I{} sh -c 'cp -a image net/job{} && conclave --home net/job{} --timeout 60s put jobs/{} 1'
        put --retry 0; exec 3>&-; wait"#;
    crate::sealed::sh(&cluster, script).succeeds();
}

/// Repeats `leave` until the replica has counted failed handshakes, and checks that it has not warned of them.
fn assert_no_warning(node: &Node, leave: impl Fn()) {
    let failures = r#"conclave_connections_refused_total{endpoint="clients",reason="handshake"}"#;
    wait::until("handshakes that their clients have given up", || {
        leave();
        let failed = node.metric(failures)?;
        if failed >= 2.0 { Ok(()) } else { Err(format!("{failed} have failed")) }
    });
    let log = node.log_text();
    assert!(!log.contains("a client's connection was not made"), "{log}");
}

#[test]
fn a_distant_replica_does_not_warn_of_commands_that_end_before_their_handshake() {
    let mut cluster = Cluster::generate(&Setup::default());
    let (proxies, front) = (proxy::before(&cluster), proxy::free_client_address(&cluster, 3));
    let far = Link { delay: Duration::from_secs(1), ..Link::GOOD };
    proxies.relay_clients([proxy::CLIENTS, 3], (front, proxy::behind(front)), far).unwrap();
    cluster.start_all();
    cluster.wait_ready();
    assert_no_warning(&cluster.nodes[3], || _ = put(&cluster.client_home(0)));
}

#[test]
fn a_replica_does_not_warn_of_a_client_that_leaves_before_its_hello() {
    let cluster = Cluster::start_with(&Setup::raft());
    let home = ClientHome::load(cluster.client_home(0)).unwrap();
    let member = &home.genesis.membership.members[0];
    let address = member.client_address.parse().unwrap();
    assert_no_warning(&cluster.nodes[0], || {
        block_on(async {
            let client =
                RawConnection::connect(To::Clients, address, &home.key, member.key).await.unwrap();
            while client.connection.stats().frame_rx.handshake_done == 0
                && client.connection.close_reason().is_none()
            {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            client.leave().await;
        });
    });
}
