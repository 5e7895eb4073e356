//! Requests at their limits of size and depth, and just beyond them.

use super::Server;
use super::raw::Caller;
use crate::sealed::sh;
use conclave_protocol::message::SignedRequest;
use conclave_tests::{Cluster, Setup};
use std::fs;

const MIB: usize = 1 << 20;

/// Sends a body with curl, and returns the response with its head.
fn send(cluster: &Cluster, target: &str, body: impl AsRef<[u8]>) -> String {
    fs::write(cluster.scratch("body"), body).expect("our own directory");
    sh(cluster, &format!("curl -si -o response --data-binary @body {target} || :")).succeeds();
    let response = fs::read(cluster.scratch("response")).expect("a response");
    fs::remove_file(cluster.scratch("response")).expect("our own file");
    String::from_utf8_lossy(&response).into_owned()
}

#[track_caller]
fn assert_has(response: &str, words: &str, case: &str) {
    assert!(response.contains(words), "{case}: no {words:?} in {response:.500}");
}

fn nested(open: &str, inner: &str, close: &str, levels: usize) -> String {
    open.repeat(levels) + inner + &close.repeat(levels)
}

#[test]
fn each_body_is_read_at_its_limit_and_refused_beyond_it() {
    let cluster = Cluster::start();
    cluster.wait_owned();
    let (gateway, console) =
        (Server::gateway(&cluster, 1024, "--allow-calls"), Server::console(&cluster, 1024));
    let etcd = |route| format!("{}/v3/{route}", gateway.url());
    let own = |route| format!("'{}/conclave/v1/{route}'", gateway.url());
    let json = "-H Content-Type:application/json";
    let origin = format!("-H Origin:http://{}", console.addresses[0]);
    let page = |route| format!("{json} {origin} {}{route}", console.url());
    let order = format!("{json} http://{}/snapshot", cluster.nodes[0].http);
    let (call, large) = (2 * MIB - SignedRequest::OVERHEAD_BYTES, "too_large");
    for (target, body, limit, at, beyond) in [
        (etcd("kv/range"), r#"{"key":"YQ=="}"#, 4 * MIB, "revision", "request is too large"),
        (etcd("lease/keepalive"), r#"{"ID":1}"#, 256 << 10, "result", "request is too large"),
        (own("applications/a/call"), "{}", call, "unknown_application", large),
        (own("applications/a/query"), "{}", call, "unknown_application", large),
        (own("wrap?prefix=a/&about=b"), "{}", call, "malformed", large),
        (own("open"), "[7]", 5 * MIB, "[7]", large),
        (own("verify"), "{}", 64 * MIB, "not_proven", large),
        (own("endorse"), "{}", 64 * MIB, "not_proven", large),
        (format!("-X GET {}", own("applications")), "", 0, "[]", large),
        (page("tables"), "{}", 2 * MIB, "tables", "413"),
        (page("ledger/check"), "{}", 64 * MIB, "not a receipt", "at most 64 MiB"),
        (order, "{}", 64 << 10, "missing field", "413"),
    ] {
        let padded = |bytes: usize| " ".repeat(bytes - body.len()) + body;
        assert_has(&send(&cluster, &target, padded(limit)), at, &target);
        assert_has(&send(&cluster, &target, padded(limit + 1)), beyond, &target);
    }

    let grpc = "--http2-prior-knowledge -H Content-Type:application/grpc";
    for (method, limit, beyond) in [
        ("KV/Range", 2 * MIB - 5, "request%20is%20too%20large"),
        ("Lease/LeaseKeepAlive", 256 << 10, "too%20large"),
    ] {
        let target = format!("{grpc} {}/etcdserverpb.{method}", gateway.url());
        for (bytes, words) in [(limit, "grpc-status: 0"), (limit + 1, beyond)] {
            // The first field is a key or an id. All others are unknown, and one has a longer number if the length is odd.
            let mut message =
                if method == "KV/Range" { b"\x0a\x02ab".to_vec() } else { vec![8, 1] };
            message.extend(&[0x78, 0x81, 0x01][..3 * (bytes % 2)]);
            message.extend([0x78, 0].repeat((bytes - message.len()) / 2));
            let length = u32::try_from(bytes).expect("a few megabytes").to_be_bytes();
            assert_has(
                &send(&cluster, &target, [&[0], &length[..], &message].concat()),
                words,
                method,
            );
        }
    }
}

#[test]
fn heads_lists_and_nesting_have_their_limits() {
    let cluster = Cluster::start_with(&Setup::raft());
    let (gateway, console) = (Server::gateway(&cluster, 1024, ""), Server::console(&cluster, 1024));
    for (address, served) in [
        (gateway.addresses[0], " 200 "),
        (gateway.addresses[1], " 200 "),
        (console.addresses[0], " 404 "),
        (cluster.nodes[0].http, " 200 "),
    ] {
        let get = |url_bytes: usize, head_bytes: usize| {
            let query = "a".repeat(url_bytes - "/livez?".len());
            let start = format!("GET /livez?{query} HTTP/1.1\r\nHost: localhost\r\nX: ");
            let rest = "a".repeat(head_bytes - start.len() - 4);
            Caller::new(address, start + &rest + "\r\n\r\n")
        };
        get(65_534, 128 << 10).receives(served);
        get(65_535, 128 << 10).receives(" 414 ");
        get(100, (128 << 10) + 1).receives(" 431 ");
    }

    // curl's own fields take less than 512 bytes.
    for (bytes, status) in [((16 << 10) - 512, " 200"), (16 << 10, " 431")] {
        let field = "a".repeat(bytes);
        let target = format!("--http2-prior-knowledge -H X:{field} {}/livez", gateway.url());
        assert_has(&send(&cluster, &target, ""), status, "a head in HTTP/2");
    }

    let (txn, read) =
        (format!("{}/v3/kv/txn", gateway.url()), r#"{"request_range":{"key":"YQ=="}}"#);
    let wide = |count| format!(r#"{{"success":[{}]}}"#, vec![read; count].join(","));
    let deep =
        |levels: usize| nested(r#"{"success":[{"request_txn":"#, &wide(1), "}]}", levels - 1);
    for (at, beyond) in [(wide(128), wide(129)), (deep(16), deep(17)), (deep(16), deep(100_000))] {
        assert_has(&send(&cluster, &txn, at), "succeeded", "at the limit");
        assert_has(&send(&cluster, &txn, beyond), "too many operations", "beyond it");
    }
    let open = format!("{}/conclave/v1/open", gateway.url());
    assert_has(&send(&cluster, &open, nested("[", "7", "]", 128)), "[[7]]", "128 levels");
    assert_has(&send(&cluster, &open, nested("[", "7", "]", 129)), r#"["[7]"]"#, "129 levels");
    assert_has(&send(&cluster, &open, nested("[", "7", "]", MIB)), r#"["[["#, "a million levels");
}

#[test]
fn a_nested_body_costs_what_a_flat_one_does_and_not_on_the_thread_of_the_connections() {
    let cluster = Cluster::start_with(&Setup::raft());
    let gateway = Server::gateway(&cluster, 1024, "");
    let (open, id) = (format!("{}/conclave/v1/open", gateway.url()), gateway.process.id());
    // The CPU time of the process and of its first thread, which other processes do not change.
    let ticks = || {
        [format!("/proc/{id}/stat"), format!("/proc/{id}/task/{id}/stat")].map(|file| {
            let stat = fs::read_to_string(file).expect("it runs");
            stat.split(' ')
                .skip(13)
                .take(2)
                .map(|it| it.parse::<u64>().expect("ticks"))
                .sum::<u64>()
        })
    };
    let list = format!("[{}0]", r#"{"a":1},"#.repeat(600_000));
    let [flat, deep] = [1, 126].map(|levels| {
        let (before, body) = (ticks(), nested(r#"{"a":"#, &list, "}", levels));
        (0..3).for_each(|_| assert_has(&send(&cluster, &open, &body), &body, "the same JSON"));
        let after = ticks();
        [after[0] - before[0], after[1] - before[1]]
    });
    assert!(deep[0] <= 2 * flat[0] + 10 && deep[1] < deep[0] / 2, "{flat:?} {deep:?}");
}
