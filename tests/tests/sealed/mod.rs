//! Sealed prefixes, as owners, recipients and everybody else meet them.

mod disclosures;
mod imports;
mod inputs;
pub(crate) mod leaks;
mod mistakes;
mod passphrases;
mod readers;
mod recipients;
mod recovery;
mod renewal;
mod requests;
mod secret_fields;
mod setup;
mod takeover;

use conclave_tests::shell::Shell;
use conclave_tests::{Cluster, CommandOutcome, Running, Setup, binaries};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

/// A cluster in which acme has sealed `deals/` for globex. Clients 0 and 1 have their keys, and client 2 of initech has none.
pub(crate) fn start(setup: Setup) -> Cluster {
    let cluster = Cluster::start_with(&Setup { clients: 3, ..setup });
    cluster.owner(0, &["sealed", "create", "deals/", &recipient(&cluster, 1, &[])]).succeeds();
    (0..2).for_each(|id| hand_out(&cluster, id));
    cluster
}

/// Writes the recipient file of a replica's organization, and returns its path.
pub(crate) fn recipient(cluster: &Cluster, id: usize, more: &[&str]) -> String {
    let made = cluster.owner(id, &[&["sealed", "recipient"], more].concat()).succeeds();
    save(cluster, &format!("{id}{}.recipient", more.concat()), &made.stdout)
}

pub(crate) fn hand_out(cluster: &Cluster, id: usize) {
    cluster.owner(id, &["sealed", "key", "--out", &text(&cluster.client_home(id))]).succeeds();
}

/// Runs a script beside the cluster's homes. In it `owner N` and `client N` run `conclave` with those homes, `pass MOTION` gets
/// three votes, and `join HOME ORGANIZATION` makes the home of a new key.
pub(crate) fn sh(cluster: &Cluster, script: &str) -> CommandOutcome {
    const FUNCTIONS: &str = r#"
        owner() { home=net/node$1/owner; shift; conclave --home $home "$@"; }
        client() { home=net/client$1; shift; conclave --home $home "$@"; }
        pass() { id=$(owner 0 propose "$@"); owner 1 approve $id; owner 2 approve $id; }
        join() { conclave init --genesis net/genesis.toml --home $1 --organization $2 >$1.key; }
    "#;
    Shell::new(cluster.scratch(""), "").attempt(&format!("{FUNCTIONS}{script}"))
}

/// Stops the cluster, and checks that no block or file of a replica has this text.
fn assert_never_sent(cluster: &mut Cluster, secret: &str) {
    const PLAIN: &str = "marker-that-is-plain";
    cluster.conclave(0, &["--timeout", "60s", "put", "open/last", PLAIN, "--public"]).succeeds();
    cluster.wait_settled(1);
    cluster.stop_all();
    let blocks = cluster.nodes[0].ledger("export", &[]).succeeds().stdout;
    assert!(
        blocks.contains(PLAIN) && leaks::contains(&cluster.nodes[0].home, PLAIN),
        "the search works"
    );
    assert_eq!(blocks.lines().find(|it| it.contains(secret)), None);
    assert!(cluster.nodes.iter().all(|node| !leaks::contains(&node.home, secret)));
}

/// The values under `deals/` as a client sees them, on one line.
fn deals(cluster: &Cluster, client: usize) -> String {
    let found = cluster.conclave(client, &["get", "deals/", "--prefix", "--print-value-only"]);
    Vec::from_iter(found.succeeds().stdout.lines()).join(" ")
}

/// Starts a command of a client that runs until it is dropped.
fn spawn(cluster: &Cluster, client: usize, arguments: &[&str]) -> Running {
    let mut command = Command::new(binaries::conclave());
    command
        .arg("--home")
        .arg(cluster.client_home(client))
        .args(["--timeout", "60s"])
        .args(arguments);
    Running::start(&mut command, cluster.scratch(&format!("{}{client}.out", arguments[0])))
}

fn gateway(cluster: &Cluster, client: usize) -> (Running, SocketAddr) {
    let gateway = spawn(cluster, client, &["gateway", "--listen", "127.0.0.1:0", "--stop-on-eof"]);
    let serving = gateway.prints("\n");
    let (_, address) = serving.trim().rsplit_once("http://").expect("the gateway's URL");
    (gateway, address.parse().expect("an address"))
}

fn save(cluster: &Cluster, name: &str, content: &str) -> String {
    std::fs::write(cluster.scratch(name), content).expect("our own directory");
    text(&cluster.scratch(name))
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
