//! Watches against real replicas: with a liar, across restarts and changes of primary and keys, and from the command line.

use conclave_client::{Client, WatchError, WatchOptions, Watcher};
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::kv::call::{Call, Put, Revision, Txn};
use conclave_tests::node::Node;
use conclave_tests::traitor::Attack;
use conclave_tests::{Cluster, Running, Setup, binaries, wait};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;
use tokio::runtime::Runtime;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_watch_is_complete_beside_a_liar_and_across_a_new_primary_a_restart_and_a_new_key() {
    let mut cluster = Cluster::start();
    let (primary, traitor) = (cluster.primary(), (cluster.primary() + 2) % 4);
    cluster.nodes[traitor].stop();
    cluster.nodes[traitor].start_as_traitor(Attack::FalseEvents);
    cluster.wait_ready();
    let mut user = User::new(&cluster);
    let mut watcher = user.watch(WatchOptions::prefix("k/"));
    let feeds = |node: usize, count: f64| {
        let open = cluster.nodes[node].metric("conclave_feeds")?;
        if open == count { Ok(()) } else { Err(format!("{open} are open")) }
    };
    wait::until("the traitor's feed", || feeds(traitor, 1.0));
    user.write_and_see(&mut watcher);

    cluster.nodes[primary].kill();
    user.write_and_see(&mut watcher);
    cluster.nodes[primary].start();
    cluster.wait_ready();
    cluster.wait_owned();
    cluster.rotate(primary, &[]);
    cluster.wait_rotated(primary);
    // Each proof now needs the restarted replica, under its new key.
    cluster.nodes[(primary + 1) % 4].kill();
    user.write_and_see(&mut watcher);

    let mut late = user.watch(WatchOptions::prefix("k/").starting_at(watcher.revision().next()));
    user.sees(&mut late, 0);
}

/// For as long as an outage lasts, a watch takes one barrier after another, and a holder tries to renew its lease.
#[test]
fn barriers_renewals_and_retries_do_not_pile_up_during_an_outage() {
    let mut cluster = Cluster::start();
    let user = User::new(&cluster);
    // The replicas order requests of their own until they have named their owners.
    cluster.wait_owned();
    let (runtime, ttl) = (&user.runtime, Duration::from_secs(3_600));
    let mut lease = runtime.block_on(user.client.grant_lease(ttl, None)).expect("a lease");
    // Its renewal is due.
    lease.valid_until -= ttl / 2;
    let requests = |cluster: &Cluster| {
        cluster.wait_settled(cluster.height());
        cluster.nodes[0].metric("conclave_requests_total").expect("a metric") as u64
    };
    let before = requests(&cluster);

    cluster.nodes[2..].iter_mut().for_each(Node::kill);
    let impatient = user.client.clone().with_timeout(Duration::from_millis(200));
    let mut kept = runtime.block_on(async {
        let kept = impatient.keep_alive(lease);
        let once = tokio::time::timeout(TIMEOUT, impatient.renew_lease(lease.id)).await;
        once.expect("it keeps its own timeout").expect_err("there is no quorum");
        for _ in 0..40 {
            impatient.barrier().await.expect_err("there is no quorum");
        }
        // The first renewal is overdue, so nothing else is sent until it has its reply.
        for attempt in 0..15 {
            let put = impatient.put(b"k", b"v").await.expect_err("there is no quorum");
            assert!(!put.is_unknown(), "attempt {attempt} was sent: {put}");
        }
        kept
    });
    cluster.nodes[2..].iter_mut().for_each(Node::start);
    user.call(Call::Barrier);
    let renewed = runtime.block_on(async { tokio::time::timeout(TIMEOUT, kept.renewed()).await });
    renewed.expect("a renewal").expect("the lease outlasts the outage");
    // Two renewals, the first barriers and the last one, each of which a view change may order again.
    let ordered = requests(&cluster) - before;
    assert!((3..=10).contains(&ordered), "{ordered} requests were ordered");
}

#[test]
fn a_watch_follows_a_new_leader_and_the_command_prints_runs_and_fails_as_documented() {
    let mut cluster = Cluster::start_with(&Setup::raft());
    let mut user = User::new(&cluster);
    let mut watcher = user.watch(WatchOptions::prefix("k/"));
    user.write_and_see(&mut watcher);
    let leader = cluster.primary();
    cluster.nodes[leader].kill();
    user.write_and_see(&mut watcher);

    // More than a stream holds and than a feed has credit for, in revisions that take several reports.
    let seen = user.written.len();
    (0..8).for_each(|_| user.write(300 << 10));
    user.sees(&mut watcher, seen);
    let last = user.call(Put::new("elsewhere", "v").into());
    user.runtime.block_on(watcher.request_progress()).expect("a barrier");
    let progress = user.runtime.block_on(watcher.next()).expect("progress");
    assert_eq!((progress.revision, progress.events.len()), (last, 0));

    the_command_watches(&cluster, last.next());
    let mut late = user.watch(WatchOptions::key("c").starting_at(last));
    assert_eq!(user.runtime.block_on(late.next()), Err(WatchError::Compacted(last.next())));
}

fn the_command_watches(cluster: &Cluster, first: Revision) {
    let run = |words: &[&str]| cluster.conclave(0, &[&["--timeout", "1m"], words].concat());
    let rev = first.to_string();
    let mut command = Command::new(binaries::conclave());
    command.arg("--home").arg(cluster.client_home(0)).args(["--timeout", "1m", "-w", "json"]);
    command.args(["watch", "c", "--prefix", "--prev-kv", "--rev", &rev]);
    command.args(["--", "sh", "-c", r#"test "$ETCD_WATCH_EVENT_TYPE" = '"PUT"'"#]);
    let mut watching = Running::start(&mut command, cluster.scratch("events"));
    for words in
        [&["put", "c", "one"][..], &["put", "d", "other"], &["put", "c", "two"], &["del", "c"]]
    {
        run(words).succeeds();
    }
    assert_eq!(watching.ends(), Some(ExitCode::Error as i32), "the delete fails its command");
    let events: Vec<Value> =
        watching.output().lines().map(|line| line.parse().expect("JSON")).collect();
    let (one, two) = (first.0, first.0 + 2);
    let previous = |value: &str, revision: u64, version: u64| json!({"key": "c", "value": value, "revision": revision, "version": version});
    let expected = [
        json!({"type": "put", "key": "c", "value": "one", "revision": one, "version": 1}),
        json!({"type": "put", "key": "c", "value": "two", "revision": two, "version": 2, "prev_kv": previous("one", one, 1)}),
        json!({"type": "delete", "key": "c", "value": null, "revision": two + 1, "version": 0, "prev_kv": previous("two", two, 2)}),
    ];
    assert_eq!(events, expected);

    run(&["compact", &rev]).succeeds();
    let script = r#"echo "$ETCD_WATCH_REVISION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $(cat)"; exit 9"#;
    let failed = run(&["watch", "c", "--rev", &rev, "--", "sh", "-c", script]);
    let failed = failed.exits(ExitCode::Error as i32).says(&["exit status: 9"]);
    assert_eq!(failed.stdout, format!("PUT\nc\none\n{rev} \"c\" \"one\" one\n"));
    let compacted = run(&["watch", "c", "--rev", &first.previous().to_string()]);
    compacted.exits(ExitCode::Refused as i32).says(&["compacted", &rev]);
    run(&["watch", "b", "a"]).exits(ExitCode::InvalidInput as i32).says(&["END"]);
}

/// A key and its value.
type Pair = (Vec<u8>, Vec<u8>);

/// A client that remembers what it wrote under `k/`.
struct User {
    runtime: Runtime,
    client: Client,
    written: Vec<(Revision, Vec<Pair>)>,
}

impl User {
    fn new(cluster: &Cluster) -> Self {
        let home = ClientHome::load(cluster.client_home(0)).expect("a client's home");
        let runtime = Runtime::new().expect("a runtime");
        let client = runtime.block_on(async { Client::connect_without_receipts(home) });
        Self {
            runtime,
            client: client.expect("a client").with_timeout(TIMEOUT),
            written: Vec::new(),
        }
    }

    fn watch(&self, options: WatchOptions) -> Watcher {
        self.runtime.block_on(self.client.watch(options)).expect("a watch")
    }

    fn call(&self, call: Call) -> Revision {
        self.runtime.block_on(self.client.call(&call)).expect("a call").revision
    }

    /// Sets three keys in one revision.
    fn write(&mut self, value_bytes: usize) {
        let value = vec![self.written.len() as u8; value_bytes];
        let pairs = ["k/a", "k/b", "k/c"].map(|key| (key.into(), value.clone())).to_vec();
        let put = |(key, value): Pair| Put::new(key, value).into();
        let txn = Txn { then: pairs.iter().cloned().map(put).collect(), ..Txn::default() };
        let revision = self.call(txn.into());
        self.written.push((revision, pairs));
    }

    /// Writes often enough for each kind of the traitor's lies.
    fn write_and_see(&mut self, watcher: &mut Watcher) {
        let seen = self.written.len();
        (0..8).for_each(|_| self.write(10));
        self.sees(watcher, seen);
    }

    /// Asserts that a watcher yields exactly the writes from this one on.
    fn sees(&self, watcher: &mut Watcher, from: usize) {
        for (revision, pairs) in &self.written[from..] {
            let next = async { tokio::time::timeout(TIMEOUT, watcher.next()).await };
            let changes = self.runtime.block_on(next).expect("events in time").expect("events");
            let entries = changes.events.iter().map(|event| event.entry.clone());
            let seen: Vec<_> = entries.map(|entry| (entry.key, entry.value)).collect();
            assert_eq!(changes.revision, *revision);
            assert!(seen == *pairs, "other events in revision {revision}");
        }
    }
}
