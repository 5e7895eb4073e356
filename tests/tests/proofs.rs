//! Proofs of values and organizations, and receipts of blocks that their members cannot attest any more.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::version::ClusterVersion;
use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::node::Node;
use conclave_tests::{Cluster, Setup, Workload, binaries, wait};
use serde_json::{Value, json};
use std::fs;

use crate::pruning::pruning_after;

/// Runs `conclave` with the words of a line, as the client whose home has this name. `FILE` is the test's receipt.
#[track_caller]
fn run(cluster: &Cluster, home: &str, line: &str) -> CommandOutcome {
    let line = format!("{line} --timeout 60s --home HOME");
    let words = line.split(' ').map(|word| match word {
        "FILE" => cluster.scratch("receipt.json"),
        "GENESIS" => cluster.genesis(),
        "HOME" => cluster.base().join(home),
        "JOIN" => cluster.base().join("shop/client.join"),
        _ => word.into(),
    });
    command::run(&binaries::conclave(), words)
}

/// The facts that the test's receipt proves.
#[track_caller]
fn facts(cluster: &Cluster) -> Value {
    run(cluster, "none", "receipt verify FILE --genesis GENESIS -w json").succeeds().json()
}

fn receipt(cluster: &Cluster) -> Value {
    let text = fs::read_to_string(cluster.scratch("receipt.json")).expect("it was written");
    serde_json::from_str(&text).expect("JSON")
}

/// Adds the client `shop` of globex, which the genesis lacks.
fn add_shop(cluster: &Cluster) {
    run(cluster, "shop", "init --genesis GENESIS --organization globex").succeeds();
    run(cluster, "node1/owner", "clients add JOIN --role writer --prefix shop/ --all-calls")
        .succeeds();
}

#[test]
fn a_proof_shows_the_last_write_and_a_receipt_names_a_later_clients_organization() {
    let cluster = Cluster::start_with(&Setup::tendermint());
    add_shop(&cluster);
    let shop = |line: &str| run(&cluster, "shop", line);
    shop("put shop/k old --receipt FILE").succeeds();
    assert_eq!(facts(&cluster)["organization"], "globex");
    cluster.wait_settled(1);
    shop("put shop/k new").succeeds();

    assert_eq!(shop("get shop/k --proof FILE").succeeds().stdout, "shop/k\nnew\n");
    assert_eq!(facts(&cluster)["value"], "new");
    shop("receipt verify FILE --genesis GENESIS --max-age 1h").succeeds();
    shop("receipt verify FILE --genesis GENESIS --max-age 1ms").exits(1).says(&["is too old"]);
    shop("get shop/none --proof FILE").succeeds();
    assert_eq!(facts(&cluster)["found"], false);
    let owner = |line| run(&cluster, "node0/owner", line);
    owner("get shop/k --proof FILE").exits(4);
    owner("get shop/k --proof FILE --consistency stale").exits(1).says(&["not to owners"]);
}

/// The value as JavaScript writes it again after it has parsed it.
fn rounded(value: Value) -> Value {
    match value {
        Value::Number(number) => json!(number.as_f64().expect("a number") as u64),
        Value::Array(items) => items.into_iter().map(rounded).collect(),
        Value::Object(fields) => fields.into_iter().map(|(name, it)| (name, rounded(it))).collect(),
        Value::Null | Value::Bool(_) | Value::String(_) => value,
    }
}

#[test]
fn a_receipt_shows_the_whole_read_and_survives_javascript() {
    let cluster = Cluster::start();
    cluster.wait_owned();
    add_shop(&cluster);
    let survives = || {
        let text = rounded(receipt(&cluster)).to_string();
        fs::write(cluster.scratch("receipt.json"), text).expect("our own directory");
        run(&cluster, "none", "receipt verify FILE --genesis GENESIS -w json").json()["proven"]
            == true
    };
    for home in ["client0", "shop"] {
        let client = |line: &str| run(&cluster, home, line).succeeds();
        // The second command inherits the session of the first, and salts its numbers.
        (0..2).for_each(|_| drop(client("put shop/debt 100")));
        client("receipt get shop/debt --out FILE");
        assert_eq!(receipt(&cluster)["format"], "conclave receipt, version 4");
        assert_eq!(receipt(&cluster).get("checkpoint").is_some(), home == "shop");
        assert!(survives());
        client("get shop/ shop/0 --receipt FILE");
        assert!(survives());
        assert_eq!(facts(&cluster)["results"][0]["result"]["asked"]["to"], "shop/0");
        let shown = client("receipt verify FILE --genesis GENESIS").stdout;
        assert!(shown.contains(r#"Range {from: "shop/", to: "shop/0", limit: "#), "{shown}");
    }
}

#[test]
fn a_receipt_that_would_lack_the_organization_is_written_only_on_request() {
    let cluster = Cluster::start();
    cluster.wait_owned();
    add_shop(&cluster);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let home = ClientHome::load(cluster.base().join("shop")).expect("a home");
    let shop = runtime
        .block_on(async { Client::connect(home) })
        .expect("a client")
        .with_timeout(wait::DEADLINE);
    // Of two quick writes, the second one usually has to wait for its checkpoint.
    wait::until("a write without a checkpoint", || {
        let put = || runtime.block_on(shop.put(b"shop/a", b"1")).expect("it is written").1.height;
        let [_, height] = [put(), put()].map(|it| it.to_string());
        cluster.nodes[2..].iter().for_each(Node::pause);
        let get = ["receipt", "get", "shop/a", "--height", &height, "--out=-", "--timeout=10s"];
        let (whole, accepted) = (
            cluster.conclave(0, &get),
            cluster.conclave(0, &[&get[..], &["--accept-incomplete"]].concat()),
        );
        cluster.nodes[2..].iter().for_each(Node::resume);
        if whole.stdout.contains("checkpoint") {
            return Err("it has one".to_owned());
        }
        assert_eq!(whole.exits(2).says(&["--accept-incomplete"]).stdout, "");
        accepted.succeeds().says(&["proves no application's version"]);
        Ok(())
    });
}

#[test]
fn a_block_credits_no_vote_to_the_organization_of_which_an_owner_was_a_client() {
    let cluster = Cluster::start();
    cluster.wait_owned();
    let key = ClientHome::load(cluster.client_home(1)).expect("our own home").key.public();
    run(&cluster, "node1/owner", &format!("clients remove {key}")).succeeds();
    let node = |line: String| command::run(&binaries::conclave_node(), line.split(' ')).succeeds();
    let (join, file) = (cluster.scratch("reused.join"), cluster.client_home(1).join("key"));
    let signed = node(format!("join-file --key {} --organization acme", file.display()));
    fs::write(&join, signed.stdout).expect("our own directory");
    node(format!(
        "consent 3 --owner {} --home {}",
        join.display(),
        cluster.nodes[0].home.display()
    ));
    wait::until("the replica to name its next owner", || {
        let confirmed =
            run(&cluster, "node0/owner", &format!("replica 0 --owner confirm --owner-key {key}"));
        confirmed.stdout.contains("OK").then_some(()).ok_or(confirmed.stderr)
    });
    let height = wait::until("the replicas to admit the next owner", || {
        let proposed = run(&cluster, "client1", "propose limit value_bytes_max=65536 -w json");
        serde_json::from_str::<Value>(&proposed.stdout).map_err(|_| proposed.stderr)
    })["height"]
        .clone();
    let block = run(&cluster, "client0", &format!("block {height} -w json")).succeeds().json();
    let requests = block["transactions"].as_array().expect("a list");
    let vote = requests.iter().find(|it| it["client"] == key.to_string()).expect("the vote");
    assert_eq!(vote["organization"], Value::Null);
    assert_eq!(
        vote["account"]["request"]["Governance"]["Propose"]["motion"]["SetLimit"]["value"],
        65536
    );
}

#[test]
fn a_write_gets_a_receipt_after_three_rotations_and_a_small_one_once_it_is_anchored() {
    let version = ClusterVersion::GOVERNED;
    let cluster = Cluster::start_with(&Setup { version, in_memory: true, ..Setup::default() });
    add_shop(&cluster);
    let shop = |line: &str| run(&cluster, "shop", line);
    shop("put shop/k old --receipt FILE").succeeds();
    assert_eq!(facts(&cluster)["organization"], "globex");
    let load = Workload::start(cluster.client_home(1), "load", 1);
    load.wait_for_more(300);
    drop(load.finish());
    for replica in 0..3 {
        cluster.rotate(replica, &["--force"]);
        cluster.wait_rotated(replica);
    }
    let headers = || {
        shop("receipt get shop/k --out FILE").succeeds();
        assert_eq!(facts(&cluster)["organization"], "globex");
        receipt(&cluster)["headers"].as_array().expect("version 3").len()
    };
    assert!(headers() > 300);
    assert_eq!(shop("history shop/k -w json").succeeds().json()["mark"], "proven");

    let anchor = || cluster.owner(0, &["anchor", "-w", "json"]);
    anchor().exits(4).says(&["consent 3"]);
    (0..4).for_each(|replica| drop(cluster.operator(replica, &["consent", "3"]).succeeds()));
    wait::until("the switch", || {
        let refusal = shop("anchor").exits(4).stderr;
        if refusal.contains("an owner's home") { Ok(()) } else { Err(refusal) }
    });
    assert_eq!(anchor().succeeds().json()["lowest"], 1);
    assert_eq!(anchor().succeeds().json(), json!({"lowest": 1, "added": 0}));
    assert!(headers() < 256);
}

/// A cluster whose voters have pruned two lives of the key `k`, with the observer that has them and the last one's block.
fn archived(setup: Setup) -> (Cluster, usize, u64) {
    let observer = setup.replicas;
    let mut cluster = pruning_after(setup, |cluster| {
        cluster.admit(&["--observer"]);
        cluster.wait_ready();
        wait::until("the observer to have all blocks", || {
            match cluster.nodes[observer].status_number("first_block")? {
                1 => Ok(()),
                first => Err(format!("it has those from {first} on")),
            }
        });
    });
    cluster.start_all();
    cluster.wait_ready();
    let write = |line| run(&cluster, "client0", line).succeeds().json()["height"].as_u64();
    let [_, _, height] = ["put k first -w json", "del k -w json", "put k old -w json"].map(write);
    let height = height.expect("a height");
    cluster.wait_settled(height);
    // Under a steady load the voters could prune blocks that the observer has not got yet.
    wait::until("the voters to prune", || {
        let written = ["put filler x -w json"; 4].map(write);
        cluster.wait_settled(written[3].expect("a height"));
        let floors = cluster.voters.iter().map(|id| cluster.nodes[*id].status_number("floor"));
        let floors = floors.collect::<Result<Vec<_>, _>>()?;
        if floors.iter().all(|floor| *floor > height) { Ok(()) } else { Err(format!("{floors:?}")) }
    });
    (cluster, observer, height)
}

fn whole_history(cluster: &Cluster) -> Value {
    wait::until("the observer to index its blocks", || {
        let outcome = run(cluster, "client0", "history k --deleted -w json");
        if outcome.code == 0 { Ok(outcome.json()) } else { Err(outcome.stderr) }
    })
}

#[test]
fn with_raft_an_observer_reports_the_history_that_the_voters_have_pruned() {
    let (cluster, ..) = archived(Setup::raft());
    let history = whole_history(&cluster);
    assert_eq!([&history["mark"], &history["versions"][0]["value"]], ["reported", "old"]);
    run(&cluster, "client0", "get k --proof FILE").exits(3).says(&["has no proofs"]);
}

#[test]
fn two_removals_do_not_each_count_on_the_other_replica_to_keep_the_old_blocks() {
    let cluster = Cluster::start_with(&Setup { replicas: 2, ..Setup::raft() });
    cluster.wait_owned();
    cluster.owner(0, &["propose", "remove-replica", "0"]).succeeds();
    cluster.owner(0, &["propose", "remove-replica", "1"]).exits(5).says(&["may leave too"]);
}

#[test]
fn an_observer_supplies_the_blocks_that_the_voters_have_pruned() {
    let (cluster, observer, height) = archived(Setup::default());
    let client = |line: &str| run(&cluster, "client0", line).succeeds();
    let history = whole_history(&cluster);
    assert_eq!([&history["mark"], &history["earlier"]["mark"]], ["proven", "reported"]);
    assert_eq!(history["earlier"]["changes"][1]["value"], "first");
    assert_eq!(client(&format!("block {height} -w json")).json()["mark"], "proven");
    client("receipt get k --out FILE");
    assert_eq!(facts(&cluster)["height"], height);
    client(&format!("get k --proof FILE --observer {observer}"));
    assert_eq!(facts(&cluster)["value"], "old");

    let removal = ["propose", "remove-replica", &observer.to_string()];
    cluster.owner(0, &removal).exits(5).says(&[&format!("only replica {observer} has block 1,")]);
    cluster.pass(&[removal[1], removal[2], "--force"]);
    cluster.conclave(0, &["proposals", "--wait", "--timeout", "60s"]).succeeds();
    run(&cluster, "client0", "receipt get k --out FILE").exits(1).says(&["has pruned the blocks"]);
}
