//! `conclave gateway` as etcd's users see it: through Debian's `etcdctl`, and through the JSON routes.
//! `make conformance` runs the long suites.

use conclave_tests::{Cluster, CommandOutcome, Running, binaries, command, http, skipped, wait};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

#[test]
fn etcds_clients_work_through_the_gateway() {
    let cluster = Cluster::start();
    let mut gateway = Command::new(binaries::conclave());
    gateway.arg("--home").arg(cluster.client_home(0));
    gateway.args(["--timeout", "60s", "gateway", "--listen", "127.0.0.1:0", "--stop-on-eof"]);
    let gateway = Running::start(&mut gateway, cluster.scratch("gateway.out"));
    let serving = gateway.prints("\n");
    let (_, address) = serving.trim().rsplit_once("http://").expect("the gateway's URL");
    let address = address.parse().expect("an address");

    json_routes(address);
    if Command::new("etcdctl").arg("version").output().is_err() {
        skipped("the gateway with etcdctl", "etcdctl is not installed");
        return;
    }
    let etcdctl = Etcdctl { cluster: &cluster, address };
    keys_and_watches(&etcdctl);
    leases_and_locks(&etcdctl);
}

/// Leaves an empty store at revision 4.
fn json_routes(address: SocketAddr) {
    let post = |route: &str, request: Value, expected: u16| -> Value {
        let (status, body) = http::post(address, &format!("/v3/kv/{route}"), &request.to_string())
            .expect("the gateway responds");
        assert_eq!(status, expected, "{route} {request}: {body}");
        serde_json::from_str(&body).expect("JSON")
    };
    // These are "foo", "bar" and "baz" in base64.
    let (key, old, new) = ("Zm9v", "YmFy", "YmF6");
    assert_eq!(post("put", json!({"key": key, "value": old}), 200)["header"]["revision"], "2");
    let swap = json!({
        "compare": [{"key": key, "target": "VALUE", "result": "EQUAL", "value": old}],
        "success": [{"requestPut": {"key": key, "value": new}}],
    });
    assert_eq!(post("txn", swap, 200)["succeeded"], true);
    assert_eq!(
        post("range", json!({"key": key}), 200)["kvs"],
        json!([{"key": key, "create_revision": "2", "mod_revision": "3", "version": "2", "value": new}])
    );
    assert_eq!(post("deleterange", json!({"key": key}), 200)["deleted"], "1");
    let refused = post("range", json!({"key": key, "revision": "5"}), 400);
    assert_eq!(refused["message"], "etcdserver: mvcc: required revision is a future revision");
    let (status, health) = wait::until("the gateway's health", || http::get(address, "/health"));
    assert_eq!(status, 200, "{health}");
}

fn keys_and_watches(etcdctl: &Etcdctl<'_>) {
    assert_eq!(etcdctl.output("put ships/1 sailing"), "OK");
    let watcher = etcdctl.start("watch ships/ --prefix --rev 5");
    // Conclave's own client writes to the same keys and revisions.
    etcdctl.cluster.conclave(1, &["put", "ships/2", "moored"]).succeeds();
    let script = "mod(\"ships/2\") = \"6\"\n\ndel ships/1\nput ships/2 sold\n\n\n";
    assert_eq!(words(&etcdctl.run("txn", script).succeeds().stdout), "SUCCESS 1 OK");
    assert_eq!(
        words(&watcher.prints("sold")),
        "PUT ships/1 sailing PUT ships/2 moored DELETE ships/1 PUT ships/2 sold"
    );
    assert_eq!(etcdctl.output("get ships/ --prefix"), "ships/2 sold");
    assert_eq!(etcdctl.output("compaction 6"), "compacted revision 6");
    assert_eq!(etcdctl.output("get ships/ --prefix --rev 6"), "ships/1 sailing ships/2 moored");
    etcdctl.run("get ships/1 --rev 5", "").exits(1).says(&["required revision has been compacted"]);
    let status = etcdctl.run("endpoint status -w json", "").succeeds().json();
    assert_eq!(status[0]["Status"]["header"]["revision"], 7);
}

fn leases_and_locks(etcdctl: &Etcdctl<'_>) {
    let granted = etcdctl.output("lease grant 600");
    let lease = granted.split(' ').nth(1).expect("the lease's id");
    assert_eq!(etcdctl.output(&format!("put pilot aboard --lease {lease}")), "OK");
    assert!(etcdctl.output(&format!("lease keep-alive --once {lease}")).contains("keepalived"));
    assert!(etcdctl.output(&format!("lease timetolive --keys {lease}")).contains("[pilot]"));
    assert_eq!(etcdctl.output(&format!("lease revoke {lease}")), format!("lease {lease} revoked"));
    assert_eq!(etcdctl.output("get pilot"), "");
    assert_eq!(etcdctl.output("lock --ttl=600 berth echo held"), "held");
    assert_eq!(etcdctl.output("get berth --prefix"), "");
}

struct Etcdctl<'a> {
    cluster: &'a Cluster,
    address: SocketAddr,
}

impl Etcdctl<'_> {
    /// The words that a successful command prints.
    #[track_caller]
    fn output(&self, line: &str) -> String {
        words(&self.run(line, "").succeeds().stdout)
    }

    #[track_caller]
    fn run(&self, line: &str, input: &str) -> CommandOutcome {
        command::run_with_input(Path::new("etcdctl"), self.arguments(line), input, wait::DEADLINE)
    }

    fn start(&self, line: &str) -> Running {
        let output = self.cluster.scratch("etcdctl.out");
        Running::start(Command::new("etcdctl").args(self.arguments(line)), output)
    }

    fn arguments(&self, line: &str) -> Vec<String> {
        let options =
            format!("--endpoints http://{} --dial-timeout 60s --command-timeout 60s", self.address);
        options.split(' ').chain(line.split(' ')).map(str::to_owned).collect()
    }
}

fn words(output: &str) -> String {
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}
