//! More than f replicas collude against an organization that trusts only its own.
//!
//! Two traitors fork a cluster of four by going back to saved disks, so the product's own code tells all their lies.

use crate::pruning::{prune_through, pruning_after};
use crate::sealed::sh;
use conclave_client::Client;
use conclave_client::browse::Browser;
use conclave_config::home::client_config::ClientHome;
use conclave_config::home::members_file::MembersFile;
use conclave_crypto::signature::{Signable as _, Signed};
use conclave_crypto::{Digest, SecretKey};
use conclave_protocol::evidence::{Evidence, EvidenceFile};
use conclave_protocol::kind;
use conclave_protocol::message::Attestation;
use conclave_protocol::receipt::EndorsedReceipt;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_tests::{Cluster, CommandOutcome, Running, Setup, binaries, command, http, wait};
use serde_json::json;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

/// The client that demands the word of the independent replica, and one that does not.
const OURS: usize = 0;
const THEIRS: usize = 1;

/// Runs `conclave` as a client. A word with a dot is a file of the test.
#[track_caller]
fn run(cluster: &Cluster, client: usize, line: &str) -> CommandOutcome {
    let file = |word: &str| cluster.scratch(word).to_string_lossy().into_owned();
    let word = |word: &str| if word.contains('.') { file(word) } else { word.to_owned() };
    let words = Vec::from_iter(line.split(' ').map(word));
    cluster.conclave(client, &Vec::from_iter(words.iter().map(String::as_str)))
}

#[track_caller]
fn verify(cluster: &Cluster, file: &str, demand: &str) -> CommandOutcome {
    run(
        cluster,
        THEIRS,
        format!("receipt verify {file} --genesis net/genesis.toml {demand}").trim(),
    )
}

fn make_independent(cluster: &Cluster, replica: usize) {
    let home = cluster.client_home(OURS);
    cluster.operator(replica, &["independent", &home.to_string_lossy()]).succeeds();
}

fn organization(cluster: &Cluster, replica: usize) -> String {
    let genesis = conclave_config::genesis::load(cluster.genesis()).expect("a genesis");
    genesis.membership.members[replica].organization.clone()
}

fn start(cluster: &mut Cluster, replicas: &[usize]) {
    replicas.iter().for_each(|id| cluster.nodes[*id].start());
    cluster.wait_ready();
}

fn gateway(cluster: &Cluster) -> (Running, SocketAddr) {
    let mut command = Command::new(binaries::conclave());
    command.arg("--home").arg(cluster.client_home(OURS));
    command.args("--timeout 2s gateway --listen 127.0.0.1:0 --stop-on-eof".split(' '));
    let gateway = Running::start(&mut command, cluster.scratch("gateway"));
    let serving = gateway.prints("\n");
    let address = serving.trim().rsplit('/').next().and_then(|it| it.parse().ok()).expect("a URL");
    (gateway, address)
}

/// The replicas of a fork. The first traitor is the primary.
struct Fork {
    cluster: Cluster,
    traitors: [usize; 2],
    victim: usize,
    bystander: usize,
}

impl Fork {
    /// The traitors decide `k = true` with the victim. Then they decide `k = false` with the bystander, and these three still run.
    fn new() -> Self {
        // No view ends, so both branches are of one view.
        let mut cluster =
            Cluster::start_with(&Setup::default().limit("view_change_timeout_ms", 60_000));
        let primary = cluster.primary();
        let [first, second, victim, bystander] = [0, 1, 2, 3].map(|it| (primary + it) % 4);
        // A primary hands over only if it stops while a quorum still runs.
        let stop_all = |cluster: &mut Cluster| {
            cluster.wait_settled(cluster.height());
            [victim, second].iter().for_each(|id| cluster.nodes[*id].stop());
            cluster.stop_all();
        };
        stop_all(&mut cluster);
        make_independent(&cluster, victim);
        let copy = |cluster: &Cluster, id| cluster.scratch(&format!("copy{id}"));
        for id in [first, second] {
            cluster.nodes[id].save(&copy(&cluster, id));
        }

        start(&mut cluster, &[first, second, victim]);
        run(&cluster, OURS, "put k true --receipt true.json").succeeds();
        stop_all(&mut cluster);

        for id in [first, second] {
            cluster.nodes[id].restore(&copy(&cluster, id));
        }
        start(&mut cluster, &[first, second, bystander]);
        run(&cluster, THEIRS, "put k false --receipt false.json").succeeds();
        run(&cluster, THEIRS, "put later false --receipt later.json").succeeds();
        run(&cluster, THEIRS, "get k --proof value.json").succeeds();
        Self { cluster, traitors: [first, second], victim, bystander }
    }

    /// Starts the victim so that clients reach it, and its peers do not.
    fn start_victim_alone(&mut self) {
        let host = self.cluster.network().host(self.victim);
        let peers = (0..4).filter(|id| *id != self.victim).map(|id| format!("{id}={host}:27199"));
        let peers = Vec::from_iter(peers).join(",");
        let victim = &mut self.cluster.nodes[self.victim];
        victim.start_from_shell(&format!(
            "export CONCLAVE_NODE_LISTEN_ADDRESS={host}:27198 CONCLAVE_NODE_ADDRESSES={peers}"
        ));
        wait::until("the victim to run", || victim.status());
    }
}

#[test]
fn the_clients_of_an_independent_replica_accept_nothing_of_another_branch() {
    let mut fork = Fork::new();
    let away = ["your own replica", "cannot be reached"];
    run(&fork.cluster, OURS, "--timeout 2s put k more").exits(2).says(&away);
    run(&fork.cluster, OURS, "--timeout 2s receipt check false.json").exits(2).says(&away);

    fork.start_victim_alone();
    let cluster = &fork.cluster;
    let height = verify(cluster, "false.json", "-w json").succeeds().json()["height"].clone();
    let block = format!("block {height}");
    let reads = ["get k", "get k --consistency stale", "get k --prefix", "history k", &block];
    std::thread::scope(|scope| {
        for read in reads {
            scope.spawn(move || {
                assert!(run(cluster, THEIRS, read).succeeds().stdout.contains("false"), "{read}");
                let ours = run(cluster, OURS, &format!("--timeout 2s {read}"));
                assert!(!ours.stdout.contains("false"), "{read} printed {}", ours.stdout);
            });
        }
    });
    let watch = |client: usize| {
        let mut command = Command::new(binaries::conclave());
        command.arg("--home").arg(cluster.client_home(client)).args(["watch", "k", "--rev", "1"]);
        Running::start(&mut command, cluster.scratch(&format!("watch{client}")))
    };
    let (ours, theirs) = (watch(OURS), watch(THEIRS));
    let (_gateway, address) = gateway(cluster);
    let (status, body) =
        http::post(address, "/v3/kv/range", r#"{"key":"aw=="}"#).expect("a response");
    assert_ne!(status, 200, "{body}");
    theirs.prints("false");
    assert!(!ours.output().contains("false"), "{}", ours.output());

    run(cluster, OURS, "receipt check true.json").succeeds();
    let exposed = run(cluster, OURS, "receipt check false.json").exits(1);
    exposed.says(&[&format!("your replica has another {block}"), "must explain"]);
    // A forger may also pick a block that the victim has not reached, or a value.
    let reached = cluster.nodes[fork.victim].status_number("height").expect("it runs");
    while verify(cluster, "later.json", "-w json").json()["height"].as_u64().expect("a height")
        <= reached
    {
        run(cluster, THEIRS, "put later false --receipt later.json").succeeds();
    }
    run(cluster, OURS, "--timeout 2s receipt check later.json")
        .exits(2)
        .says(&["your own replica"]);
    assert_ne!(run(cluster, OURS, "--timeout 2s receipt check value.json").code, 0);

    let by_victim = format!("--signed-by {}", organization(cluster, fork.victim));
    let endorsed =
        run(cluster, THEIRS, "receipt endorse false.json --out endorsed.json").succeeds();
    endorsed.says(&[&format!("replica {} has another {block}", fork.victim)]);
    // The bystander is correct, and did compute this.
    verify(cluster, "endorsed.json", "--signers quorum").succeeds();
    for file in ["false.json", "endorsed.json", "value.json"] {
        verify(cluster, file, "").succeeds();
        verify(cluster, file, &by_victim).exits(1).says(&["not signed by"]);
    }
    verify(cluster, "true.json", &by_victim).succeeds();
}

#[test]
fn an_independent_replica_keeps_its_branch_and_the_ledgers_name_the_traitors() {
    let Fork { mut cluster, mut traitors, victim, bystander } = Fork::new();
    let block = verify(&cluster, "true.json", "-w json").succeeds().json()["block"].clone();
    for starts in 1..=2 {
        let node = &mut cluster.nodes[victim];
        node.start();
        assert_eq!(node.wait_for_exit().code(), Some(5));
        assert!(
            node.log_text().matches("this independent replica keeps its own").count() >= starts
        );
        node.ledger("verify", &[]).succeeds();
        let blocks = node.ledger("export", &[]).succeeds().stdout;
        assert!(blocks.contains(&block.to_string()), "{block} is not in {blocks}");
    }

    let check = |file: &str| {
        sh(&cluster, &format!("conclave receipt check {file} --home net/node{victim}"))
    };
    check("true.json").succeeds();
    check("false.json").exits(1).says(&["another block"]);
    let height =
        verify(&cluster, "true.json", "-w json").json()["height"].as_u64().expect("a height");
    let state = |last: u64| {
        cluster.nodes[victim]
            .ledger("export", &["--state", "--to", &last.to_string()])
            .succeeds()
            .stdout
    };
    assert_eq!(
        [state(height - 1).trim(), state(height).trim()],
        ["", r#"{"key":"k","value":"true"}"#]
    );

    cluster.stop_all();
    let [other, folder] = [cluster.nodes[bystander].home.clone(), cluster.scratch("evidence.d")];
    let words = ["--other", &other.to_string_lossy(), "--evidence", &folder.to_string_lossy()];
    assert_ne!(cluster.nodes[victim].ledger("diff", &words).code, 0);
    let files = fs::read_dir(&folder).expect("evidence").map(|it| it.expect("a file").path());
    let mut guilty = Vec::from_iter(files.map(|file| {
        let line = format!("evidence verify {} --genesis net/genesis.toml -w json", file.display());
        let proven = run(&cluster, THEIRS, &line).succeeds().json();
        assert_eq!((&proven["verdict"], &proven["in_genesis"]), (&json!("guilty"), &json!(true)));
        proven["replica"].as_u64().expect("an id") as usize
    }));
    guilty.sort_unstable();
    traitors.sort_unstable();
    assert_eq!(guilty, traitors);
}

/// The victim's branch is later and shorter, so the marks of the other make no checkpoints in its ledger. With Tendermint, the
/// branch without the next proposer begins in a second round.
#[test]
fn a_fork_is_noticed_without_a_common_checkpoint_and_proven_by_a_later_block() {
    let mut cluster = Cluster::start_with(&Setup::tendermint());
    cluster.wait_owned();
    let wait_for_checkpoint = |cluster: &Cluster, id: usize| {
        wait::until("a stable checkpoint at the last block", || {
            let status = cluster.nodes[id].status()?;
            if status["checkpoint"] == status["height"] { Ok(()) } else { Err(status.to_string()) }
        });
    };
    (0..4).for_each(|id| wait_for_checkpoint(&cluster, id));
    let next = cluster.nodes[0].status_number("primary").expect("it runs") as usize;
    let [victim, bystander, first, second] = [0, 1, 2, 3].map(|it| (next + it) % 4);
    cluster.stop_all();
    make_independent(&cluster, victim);
    let copy = |cluster: &Cluster, name: &str, id| cluster.scratch(&format!("{name}{id}"));
    [first, second].iter().for_each(|id| cluster.nodes[*id].save(&copy(&cluster, "before", *id)));
    for (correct, client, puts, kept, restored) in
        [(bystander, THEIRS, 12, "theirs", "before"), (victim, OURS, 5, "ours", "theirs")]
    {
        start(&mut cluster, &[first, second, correct]);
        (0..puts).for_each(|_| drop(run(&cluster, client, &format!("put k {kept}")).succeeds()));
        wait_for_checkpoint(&cluster, correct);
        cluster.stop_all();
        for id in [first, second] {
            cluster.nodes[id].save(&copy(&cluster, kept, id));
            cluster.nodes[id].restore(&copy(&cluster, restored, id));
        }
    }
    start(&mut cluster, &[first, second, bystander]);
    cluster.nodes[victim].start();
    assert_eq!(cluster.nodes[victim].wait_for_exit().code(), Some(5));
    cluster.stop_all();

    let diff = format!(
        "conclave-node ledger diff --home net/node{victim} --other net/node{bystander} --evidence found -w json"
    );
    let found = sh(&cluster, &diff).exits(1).json();
    assert_eq!(found["evidence"].as_array().map(Vec::len), Some(2), "{found}");
    let ours = cluster.nodes[victim]
        .ledger("export", &["--state", "--to", &found["last_different_batch"].to_string()]);
    assert_eq!(ours.succeeds().json()["value"], "ours");
}

#[test]
fn an_unprotected_owner_is_warned_when_it_rotates_an_independent_replica() {
    let mut cluster = Cluster::generate(&Setup::default());
    make_independent(&cluster, 2);
    start(&mut cluster, &[0, 1, 2, 3]);
    cluster.wait_settled(cluster.height());
    cluster.operator(2, &["next-key"]).succeeds();
    sh(
        &cluster,
        "rm net/node2/owner/own-replicas; owner 2 replica 2 --key net/node2/next-key.join",
    )
    .succeeds()
    .says(&["its clients get no results unless their own-replicas lists the next key"]);
}

#[test]
fn a_protected_home_meets_demands_and_follows_a_rotation() {
    let mut cluster = Cluster::generate(&Setup::tendermint());
    make_independent(&cluster, 2);
    cluster.start_all();
    cluster.wait_ready();
    let is_protected =
        |client| run(&cluster, client, "doctor -w json").json()["collusion"]["protected"] == true;
    assert_eq!([OURS, THEIRS].map(is_protected), [true, false]);
    let by_us = format!("--signed-by {}", organization(&cluster, 2));
    run(&cluster, OURS, "put k v --receipt first.json").succeeds();
    verify(&cluster, "first.json", &by_us).succeeds();
    verify(&cluster, "first.json", "--signers quorum").exits(1).says(&["3 are demanded"]);
    verify(&cluster, "first.json", "--signed-by Nobody").exits(3).says(&["neither a public key"]);
    run(&cluster, THEIRS, "receipt check first.json").exits(2).says(&["no replica of its own"]);

    cluster.wait_settled(cluster.height());
    let (_gateway, address) = gateway(&cluster);
    let post = |route: &str, file: &str| {
        http::post(address, &format!("/conclave/v1/{route}"), file).expect("a response")
    };
    let receipt = fs::read_to_string(cluster.scratch("first.json")).expect("a receipt");
    let (_, endorsed) = post("endorse", &receipt);
    let statuses = [
        post("verify?signers=quorum", &receipt).0,
        post("verify?signers=quorum", &endorsed).0,
        post("verify?signed_by=Nobody", &endorsed).0,
    ];
    assert_eq!(statuses, [422, 200, 400], "{endorsed}");

    // To everybody else, a rotation looks like a key that three owners have invented.
    let [owner, next_key] = ["owner", "next-key.join"]
        .map(|name| cluster.nodes[2].home.join(name).to_string_lossy().into_owned());
    cluster.operator(2, &["independent", &owner]).succeeds();
    cluster.operator(2, &["next-key"]).succeeds();
    let announced = cluster.owner(2, &["replica", "2", "--key", &next_key]);
    announced.exits(3).says(&["own-replicas lacks the next key"]);
    let prepared = cluster.client_home(THEIRS);
    cluster.operator(2, &["independent", &owner]).succeeds();
    cluster.operator(2, &["independent", &prepared.to_string_lossy()]).succeeds();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let (client, browser) = runtime.block_on(async {
        let client =
            Client::connect(ClientHome::load(&prepared).expect("a home")).expect("its key");
        (client.clone(), Browser::open(&client).await.expect("the replicas run"))
    });
    cluster.rotate(2, &[]);
    cluster.wait_rotated(2);
    runtime.block_on(client.put(b"k", b"u")).expect("both keys are listed");
    run(&cluster, OURS, "put k w").exits(3).says(&["replica 2 no longer has the key"]);
    make_independent(&cluster, 2);
    run(&cluster, OURS, "put k w --receipt second.json").succeeds();
    verify(&cluster, "second.json", &by_us).exits(1).says(&["the voters listed"]);
    // The browser knows only the old key, and must not take the new one's word for it.
    let second = fs::read_to_string(cluster.scratch("second.json")).expect("a receipt");
    let compared =
        runtime.block_on(browser.compare(&EndorsedReceipt::from_json(&second).expect("valid")));
    assert!(compared.is_err(), "{compared:?}");
    let key = SecretKey::read_pem(cluster.nodes[2].home.join("key")).expect("a key");
    verify(&cluster, "second.json", &format!("--signed-by {}", key.public())).succeeds();
    fs::write(cluster.scratch("framed.proof"), two_attestations(&cluster, &key)).expect("a file");
    let shown = run(&cluster, THEIRS, "evidence verify framed.proof --genesis net/genesis.toml");
    let shown = shown.succeeds().stdout;
    assert!(
        shown.contains("not proven; the voters listed") && shown.contains("must explain"),
        "{shown}"
    );

    let file = cluster.client_home(OURS).join("own-replicas");
    fs::write(file, SecretKey::generate().public().to_string()).expect("our own file");
    run(&cluster, OURS, "get k").exits(3).says(&["no key in own-replicas belongs to a voter"]);
}

/// The evidence that this key of replica 2 has contradicted itself in the newest epoch.
fn two_attestations(cluster: &Cluster, key: &SecretKey) -> Vec<u8> {
    let genesis = conclave_config::genesis::load(cluster.genesis()).expect("a genesis");
    let epochs = MembersFile::of_home(&cluster.nodes[2].home, &genesis).expect("valid").links;
    let (epoch, replica) = (epochs.last().expect("a rotation").header.next_epoch, ReplicaId(2));
    let [first, second] = [Digest::ZERO, genesis.cluster()].map(|header| {
        let attestation = Attestation { epoch, height: Sequence(1000), header, replica };
        (attestation.body(), Signed::sign(attestation, key, &genesis.cluster()).signature)
    });
    let evidence = Evidence::contradiction(replica, epoch, kind::ATTESTATION, first, second);
    EvidenceFile { cluster: genesis.cluster(), evidence, epochs }.to_bytes()
}

#[test]
fn an_independent_replica_takes_no_state_for_pruned_blocks_until_its_operator_says_so() {
    let mut cluster = pruning_after(Setup::default(), |cluster| {
        run(cluster, THEIRS, "put k v --receipt old.json").succeeds();
    });
    make_independent(&cluster, 3);
    let left_at =
        verify(&cluster, "old.json", "-w json").json()["height"].as_u64().expect("a height");
    start(&mut cluster, &[0, 1, 2]);
    prune_through(&cluster, "load", left_at + 16);
    cluster.nodes[3].start();
    wait::until("the doctor to say why it stays behind", || {
        let said = run(&cluster, THEIRS, "doctor").stdout;
        if said.contains("is independent, and stays") { Ok(()) } else { Err(said) }
    });
    run(&cluster, OURS, "--timeout 2s put k w").exits(2).says(&["your own replica 3 is behind"]);

    cluster.nodes[3].stop();
    cluster.nodes[3].start_from_shell("export CONCLAVE_NODE_INDEPENDENT=false");
    cluster.wait_ready();
    run(&cluster, OURS, "put k w").succeeds();
    run(&cluster, OURS, "receipt check old.json").exits(2).says(&["replica 3 has pruned"]);
    run(&cluster, OURS, "put k x --receipt new.json").succeeds();
    run(&cluster, OURS, "receipt check new.json").succeeds().says(&["is not independent"]);
    assert!(run(&cluster, OURS, "doctor").stdout.contains("which is not independent"));
}

#[test]
fn replicas_that_trust_each_other_cannot_be_independent() {
    let home = Cluster::generate(&Setup::raft());
    let words = ["independent".as_ref(), "--home".as_ref(), home.nodes[0].home.as_os_str()];
    command::run(&binaries::conclave_node(), words).exits(3).says(&["trust each other"]);
}
