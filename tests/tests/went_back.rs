//! Clients that keep running while all replicas are restored from backups.

use conclave_tests::{Cluster, Running, Setup, binaries, http, wait};
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

fn start(cluster: &Cluster, name: &str, words: &str) -> Running {
    let mut command = Command::new(binaries::conclave());
    command.arg("--home").arg(cluster.client_home(0)).args(["--timeout", "60s"]);
    command.stderr(File::create(cluster.scratch(&format!("{name}.err"))).expect("our own file"));
    Running::start(command.args(words.split(' ')), cluster.scratch(name))
}

/// Follows the console's events, as a browser does.
fn open_page(console: &Running) -> TcpStream {
    let url = console.prints("\n");
    let (host, path) = url.trim().trim_start_matches("http://").split_once('/').expect("a URL");
    let mut page = TcpStream::connect(host).expect("the console listens");
    page.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    write!(page, "GET /{path}events HTTP/1.1\r\nHost: {host}\r\n\r\n").expect("a request");
    page
}

/// Waits for two pictures with this height. The console has it proven after the first.
fn wait_until_shown(page: &TcpStream, height: u64) {
    let lines = BufReader::new(page).lines().map_while(Result::ok).take(1000);
    let pictures =
        lines.filter_map(|line| line.strip_prefix("data:")?.parse::<serde_json::Value>().ok());
    pictures.filter(|it| it["height"].as_u64() >= Some(height)).nth(1).expect("two pictures");
}

fn says_so(cluster: &Cluster, name: &str) {
    wait::until(&format!("{name} to notice"), || {
        let said =
            fs::read_to_string(cluster.scratch(&format!("{name}.err"))).expect("our own file");
        if said.contains("the ledger went back") { Ok(()) } else { Err(said) }
    });
}

fn clients_notice_a_restore_but_not_a_restart(setup: &Setup) {
    let mut cluster = Cluster::start_with(setup);
    cluster.wait_owned();
    let put = |cluster: &Cluster, value| {
        drop(cluster.conclave(1, &["--timeout", "60s", "put", "k", value]).succeeds())
    };
    let mut watch = start(&cluster, "watch", "watch k --rev 1");
    put(&cluster, "kept");
    watch.prints("kept");
    cluster.stop_all();
    let copies =
        Vec::from_iter((0..setup.replicas).map(|id| cluster.scratch(&format!("copy{id}"))));
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.save(copy));
    cluster.start_all();
    cluster.wait_ready();

    let mut console = start(&cluster, "console", "view --listen 127.0.0.1:0");
    let page = open_page(&console);
    let mut lock = start(&cluster, "lock", "lock l --ttl 600");
    lock.prints("l/");
    let gateway = start(&cluster, "gateway", "gateway --listen 127.0.0.1:0 --stop-on-eof");
    let serving = gateway.prints("\n");
    let address = serving.trim().rsplit('/').next().and_then(|it| it.parse().ok()).expect("a URL");
    let write = || {
        http::post(address, "/v3/kv/put", r#"{"key":"aw==","value":"bG9zdA=="}"#)
            .expect("a response")
    };
    (0..20).for_each(|_| assert_eq!(write().0, 200));
    // This records the height in the home, for a later process.
    cluster.conclave(0, &["get", "k"]).succeeds();
    watch.prints("lost");
    let height = cluster.wait_settled(cluster.height());
    wait_until_shown(&page, height);
    cluster.stop_all();
    // The gateway comes back only when the ledger is longer than it ever was.
    gateway.signal(Signal::STOP);
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.restore(copy));
    cluster.start_all();
    cluster.wait_ready();
    for (name, client) in [("watch", &mut watch), ("lock", &mut lock), ("console", &mut console)] {
        says_so(&cluster, name);
        assert_ne!(client.ends(), Some(0), "{name}");
    }
    wait::until("the doctor to notice", || {
        let said = cluster.conclave(0, &["doctor"]).stdout;
        if said.contains("the ledger went back") { Ok(()) } else { Err(said) }
    });
    let mut later = start(&cluster, "later", "watch k");
    assert_ne!(later.ends(), Some(0));
    says_so(&cluster, "later");

    while cluster.height() <= height {
        put(&cluster, "other");
    }
    gateway.signal(Signal::CONT);
    says_so(&cluster, "gateway");
    for (status, body) in [write(), http::get(address, "/health").expect("a response")] {
        assert!(status != 200 && body.contains("the ledger went back"), "{body}");
    }
}

#[test]
fn running_clients_of_pbft_notice_a_restore() {
    clients_notice_a_restore_but_not_a_restart(&Setup::default());
}

#[test]
fn running_clients_of_raft_notice_a_restore() {
    clients_notice_a_restore_but_not_a_restart(&Setup::raft());
}
