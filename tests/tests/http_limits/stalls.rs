//! Callers that stall, are slow, or hold many connections.

use super::Server;
use super::raw::{Caller, PREFACE, frame, gateway_head, head, post};
use crate::sealed::sh;
use conclave_tests::{Cluster, Setup, http, wait};
use std::io::Read as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// All keys under `big/`, and the key `a`.
const BIG: &str = r#"{"key":"YmlnLw==","range_end":"YmlnMA=="}"#;
const KEY: &str = r#"{"key":"YQ=="}"#;

/// The slow callers go on for longer than a stalled one may.
const SLOW_TIME: Duration = Duration::from_secs(40);

fn range(body: &str) -> String {
    gateway_head("/v3/kv/range", body.len()) + body
}

fn http2(address: SocketAddr, frames: &[u8]) -> Caller {
    Caller::new(address, [PREFACE, frames].concat())
}

#[test]
fn stalled_callers_lose_their_connections_and_slow_or_waiting_ones_keep_theirs() {
    const BIG_BYTES: usize = 16_000_000;
    let cluster = Cluster::start_with(&Setup::raft());
    sh(
        &cluster,
        "for i in $(seq 12); do head -c 1000000 /dev/zero | client 0 put big/$i --stdin; done",
    )
    .succeeds();
    let (gateway, console) = (Server::gateway(&cluster, 1024, ""), Server::console(&cluster, 1024));
    let (tls, _) = Server::gateway_with_tls(&cluster, 1024);
    let (port, page, node) = (gateway.addresses[0], console.addresses[0], cluster.nodes[0].http);
    let token = console.url().replace(&format!("http://{page}"), "");

    let watch = format!(r#"{{"create_request":{KEY}}}"#);
    let mut watches = [
        Caller::new(port, gateway_head("/v3/watch", 1000) + &watch),
        http2(port, &post(1, "/v3/watch", &watch, false)),
    ];
    watches.iter_mut().for_each(|it| it.receives("created"));
    let mut unused = http2(port, &[]);
    let mut used =
        http2(port, &post(1, "/v3/kv/range", &BIG.replace('}', r#","keys_only":true}"#), true));
    used.receives("kvs");
    let lock = |lease| {
        let grant = format!(r#"{{"ID":{lease},"TTL":600}}"#);
        assert_eq!(http::post(port, "/v3/lease/grant", &grant).expect("a response").0, 200);
        let body = format!(r#"{{"name":"bA==","lease":{lease}}}"#);
        Caller::new(port, gateway_head("/v3/lock/lock", body.len()) + &body)
    };
    lock(1).receives("200 OK");
    let mut waiter = lock(2);
    let mut events =
        Caller::new(page, format!("GET {token}events HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    events.receives("200 OK");

    let mut stalled = vec![
        ("a handshake", Caller::new(tls.addresses[0], [22, 3, 1])),
        ("a preface", Caller::new(port, &PREFACE[..10])),
        ("a body", Caller::new(port, gateway_head("/v3/kv/put", 100))),
        ("a body of an own route", Caller::new(port, gateway_head("/conclave/v1/verify", 100))),
        ("a body in HTTP/2", http2(port, &post(1, "/v3/kv/put", "{", false))),
        ("a response in HTTP/2", http2(port, &post(1, "/v3/kv/range", BIG, true))),
        ("a body for the console", Caller::new(page, head(&format!("{token}ledger/keys"), 100))),
        ("an order", Caller::new(node, head("/snapshot", 100))),
    ];
    for address in [port, gateway.addresses[1], page, node] {
        for sent in ["", "GET /livez HTTP/1.1\r\nHo", "GET /livez HTTP/1.1\r\n\r\n"] {
            stalled.push((sent, Caller::new(address, sent)));
        }
    }
    let (mut deaf, mut slow_reader) =
        (Caller::new(port, range(BIG)), Caller::new(port, range(BIG)));
    [&mut deaf, &mut slow_reader].into_iter().for_each(|it| it.receives("200 OK"));
    let mut trickle = Caller::new(port, gateway_head("/v3/kv/put", 100_000));
    let (mut slow_writer, mut unsent) =
        (Caller::new(port, gateway_head("/v3/kv/range", 1 << 20)), 1 << 20);
    let mut slow_in_http2 = http2(port, &post(1, "/v3/kv/range", BIG, true));

    let (began, mut trickles) = (Instant::now(), true);
    while began.elapsed() < SLOW_TIME || trickles {
        assert!(began.elapsed() < wait::DEADLINE, "a trickle keeps its connection");
        std::thread::sleep(Duration::from_secs(1));
        trickles = trickle.send(" ");
        assert!(slow_writer.send([b' '; 1024]));
        unsent -= 1024;
        slow_reader.0.read_exact(&mut [0; 32 << 10]).expect("the response goes on");
        let windows = [0, 1].map(|stream| frame(8, 0, stream, &2048_u32.to_be_bytes()));
        assert!(slow_in_http2.send(windows.concat()));
    }
    for (name, caller) in &mut stalled {
        caller.is_closed_after(name);
    }
    assert!(deaf.is_closed_after("a response") < BIG_BYTES);

    slow_writer.send(" ".repeat(unsent - KEY.len()) + KEY);
    slow_writer.receives("200 OK");
    slow_reader.0.read_exact(&mut vec![0; BIG_BYTES * 3 / 4]).expect("the response goes on");
    cluster.conclave(0, &["put", "a", "now"]).succeeds();
    watches.iter_mut().for_each(|it| it.receives("bm93"));
    for idle in [&mut unused, &mut used] {
        idle.send(post(3, "/v3/kv/range", KEY, true));
        idle.receives("bm93");
    }
    slow_in_http2.send(frame(6, 0, 0, b"a ping !"));
    slow_in_http2.receives("a ping !");
    assert_eq!(http::post(port, "/v3/lease/revoke", r#"{"ID":1}"#).expect("a response").0, 200);
    waiter.receives("200 OK");
    events.receives("data: ");
}

#[test]
fn more_quiet_connections_than_a_server_has_files_keep_nobody_out() {
    const FILES: usize = 128;
    let cluster = Cluster::start_with(&Setup::raft());
    let (gateway, console) =
        (Server::gateway(&cluster, FILES, ""), Server::console(&cluster, FILES));
    let (tls, certificates) = Server::gateway_with_tls(&cluster, FILES);
    let (port, probes, node) = (gateway.addresses[0], gateway.addresses[1], cluster.nodes[0].http);
    let body = format!(r#"{{"create_request":{KEY}}}"#);
    let mut watch = Caller::new(port, gateway_head("/v3/watch", body.len()) + &body);
    watch.receives("created");
    let livez = |address| format!("http://{address}/livez");
    for (address, sent, url) in [
        (port, Vec::new(), livez(port)),
        (port, PREFACE.to_vec(), livez(port)),
        (port, gateway_head("/v3/kv/put", 100).into_bytes(), livez(port)),
        (probes, Vec::new(), format!("{} {}", livez(probes), livez(port))),
        (tls.addresses[0], Vec::new(), format!("{certificates} {}/livez", tls.url())),
        (console.addresses[0], Vec::new(), console.url()),
        (node, Vec::new(), livez(node)),
        (node, head("/snapshot", 100).into_bytes(), livez(node)),
    ] {
        let _quiet = Vec::from_iter((0..FILES + 20).map(|_| Caller::new(address, &sent)));
        // No deadline of a server is this short.
        sh(&cluster, &format!("curl -sSf --fail-early -m 8 {url}")).succeeds();
    }
    cluster.conclave(0, &["put", "a", "now"]).succeeds();
    watch.receives("bm93");
}
