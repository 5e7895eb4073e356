//! The commands of governance refuse bad input with one sentence and an exit code, and change nothing then.
//!
//! `manual/members.rs` runs the procedures that succeed.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::governance::{Motion, Operation, Reply};
use conclave_protocol::types::ReplicaId;
use conclave_tests::command::{self, CommandOutcome};
use conclave_tests::proxy::{behind, free_client_address};
use conclave_tests::{Cluster, Setup, binaries};
use serde_json::Value;
use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

fn run_in(home: &Path, line: &str) -> CommandOutcome {
    let home = home.to_string_lossy();
    let words = ["--home", &home, "--timeout", "30s"].into_iter().chain(line.split(' '));
    command::run(&binaries::conclave(), words)
}

fn as_owner(cluster: &Cluster, replica: usize, line: &str) -> CommandOutcome {
    run_in(&cluster.nodes[replica].home.join("owner"), line)
}

/// Makes a client's home, and returns the path of its join file.
fn new_client(cluster: &Cluster, name: &str, organization: &str) -> String {
    let (home, genesis) = (cluster.scratch(name), cluster.genesis());
    run_in(&home, &format!("init --genesis {} --organization {organization}", genesis.display()))
        .succeeds();
    home.join("client.join").display().to_string()
}

/// Writes the join file of a replica with this key, or with a new one, and returns its path.
fn new_replica(cluster: &Cluster, id: u16, organization: &str, key: Option<&Path>) -> String {
    let node = |line: String| command::run(&binaries::conclave_node(), line.split(' ')).succeeds();
    let (file, new) =
        (cluster.scratch(&format!("{id}.join")), cluster.scratch(&format!("{id}.key")));
    node(format!("keygen --out {}", new.display()));
    let (key, host) = (key.unwrap_or(&new).display(), cluster.network().host(usize::from(id)));
    let seat = format!("--id {id} --address {host}:27100 --client-address {host}:27101");
    let join = node(format!("join-file --key {key} --organization {organization} {seat}"));
    fs::write(&file, join.stdout).expect("our own directory");
    file.display().to_string()
}

/// Everything that governance can change.
fn state(cluster: &Cluster) -> [Value; 3] {
    let show = |line| run_in(&cluster.client_home(0), &format!("{line} -w json")).succeeds().json();
    ["proposals --all", "members --current", "clients list"].map(show)
}

#[track_caller]
fn assert_refused(outcome: CommandOutcome, code: i32, words: &str) {
    let outcome = outcome.exits(code).says(&[words]);
    assert_eq!(outcome.stderr.lines().count(), 1, "{}", outcome.stderr);
    assert_eq!(outcome.stdout, "");
}

#[test]
fn bad_join_files_proposals_and_prefixes_are_refused_and_change_nothing() {
    let cluster =
        Cluster::start_with(&Setup { roles: vec![(0, "admin", "acme/")], ..Setup::default() });
    let propose = |line: &str| {
        as_owner(&cluster, 0, &format!("propose {line}")).succeeds().stdout.trim().to_owned()
    };
    let (open, withdrawn) = (propose("limit in_flight_max=4"), propose("limit in_flight_max=5"));
    as_owner(&cluster, 0, &format!("withdraw {withdrawn}")).succeeds();
    let altered = new_replica(&cluster, 4, "eve", None);
    let text = fs::read_to_string(&altered).expect("our own file");
    fs::write(&altered, text.replace("eve", "eva")).expect("our own file");
    let members_key = new_replica(&cluster, 5, "eve", Some(&cluster.nodes[3].home.join("key")));
    let second_of_acme = new_replica(&cluster, 6, "acme", None);
    let client = new_client(&cluster, "shop", "acme");
    let before = state(&cluster);

    for (line, code, words) in [
        (format!("propose add-replica {altered}"), 3, "not a join file as its key signed it"),
        (format!("propose add-replica {members_key}"), 4, "this key is in use"),
        (format!("propose add-replica {client}"), 4, "of the wrong kind"),
        (format!("propose add-replica {second_of_acme}"), 4, "--allow-concentration"),
        ("propose remove-replica 3".to_owned(), 4, "at least 4 voters"),
        (format!("propose remove-replica 3 --evidence {client}"), 1, "proves nothing"),
        ("propose limit window=32".to_owned(), 4, "not a limit that can be changed"),
        (format!("approve {}", "0".repeat(64)), 4, "no open proposal"),
        (format!("approve {}", &open[..8]), 4, "already voted"),
        (format!("approve {withdrawn}"), 4, "it was withdrawn"),
        ("replica 1 --address 127.0.0.1:9".to_owned(), 4, "not the owner of replica 1"),
        ("replica 0 --address nowhere".to_owned(), 3, "not a valid address"),
        ("replica 0 --owner confirm".to_owned(), 4, "has not named another owner"),
    ] {
        assert_refused(as_owner(&cluster, 0, &line), code, words);
    }
    for (line, words) in [
        (format!("clients add {client} --role writer --prefix globex/"), "outside the prefixes"),
        (format!("clients add {client} --role admin --prefix acme/"), "only an owner"),
        (format!("approve {open}"), "an owner's home"),
    ] {
        assert_refused(run_in(&cluster.client_home(0), &line), 4, words);
    }
    assert_eq!(state(&cluster), before);

    propose(&format!("add-replica {second_of_acme} --allow-concentration"));
}

#[test]
fn the_key_of_a_former_member_never_returns() {
    let cluster = Cluster::start_with(&Setup::raft());
    let observer = new_replica(&cluster, 3, "eve", None);
    for motion in [format!("add-replica {observer} --observer"), "remove-replica 3".to_owned()] {
        let id = as_owner(&cluster, 0, &format!("propose {motion}")).succeeds().stdout;
        let voted = as_owner(&cluster, 1, &format!("approve {} -w json", id.trim())).succeeds();
        assert_eq!(voted.json()["passed"], true);
    }
    let again = new_replica(&cluster, 4, "eve", Some(&cluster.scratch("3.key")));
    let outcome = as_owner(&cluster, 0, &format!("propose add-replica {again}"));
    assert_refused(outcome, 4, "was a replica's");
}

#[test]
fn beside_a_dead_voter_no_other_is_changed_unless_that_is_forced() {
    let mut cluster = Cluster::start_with(&Setup::raft());
    cluster.nodes[2].kill();
    let joiner = new_replica(&cluster, 3, "eve", None);
    for line in [
        "propose remove-replica 1",
        &format!("propose add-replica {joiner}"),
        "replica 0 --address 127.0.0.1:9",
    ] {
        assert_refused(as_owner(&cluster, 0, line), 5, "replica 2 is down");
    }
    assert_eq!(state(&cluster)[0]["proposals"], Value::Array(Vec::new()));
    let forced = as_owner(&cluster, 0, "propose remove-replica 1 --force").succeeds();
    let outcome = as_owner(&cluster, 1, &format!("approve {}", forced.stdout.trim()));
    assert_refused(outcome, 5, "replica 2 is down");
    let of_the_dead = as_owner(&cluster, 0, "propose remove-replica 2").succeeds();
    of_the_dead.says(&["warning: two voters tolerate no fault"]);
}

/// Relays one client's packets until `is_done`. After the replica's first reply it loses all, until that handshake has timed out.
fn relay_with_outage(socket: &UdpSocket, replica: SocketAddr, is_done: impl Fn() -> bool) {
    const OUTAGE: Duration = Duration::from_secs(6);
    socket.set_read_timeout(Some(Duration::from_millis(50))).expect("a timeout");
    let (mut client, mut first_reply) = (None, None::<Instant>);
    let mut packet = vec![0; usize::from(u16::MAX)];
    while !is_done() {
        let Ok((length, source)) = socket.recv_from(&mut packet) else { continue };
        if first_reply.is_some_and(|time| time.elapsed() < OUTAGE) {
            continue;
        }
        let receiver = if source == replica {
            first_reply.get_or_insert_with(Instant::now);
            client.expect("the client has sent first")
        } else {
            client = Some(source);
            replica
        };
        socket.send_to(&packet[..length], receiver).expect("sent");
    }
}

#[test]
fn a_voter_whose_first_handshake_stalls_is_not_taken_for_down() {
    let mut cluster = Cluster::generate(&Setup::raft());
    let front = free_client_address(&cluster, 2);
    cluster.start_all();
    cluster.wait_ready();
    let socket = UdpSocket::bind(front).expect("an address of the test's own network");
    let outcome = std::thread::scope(|scope| {
        let proposal = scope.spawn(|| as_owner(&cluster, 0, "propose remove-replica 1"));
        relay_with_outage(&socket, behind(front), || proposal.is_finished());
        proposal.join().expect("the command has run")
    });
    outcome.succeeds();
}

#[test]
fn nobody_approves_a_proposal_whose_evidence_proves_nothing() {
    let cluster = Cluster::start_with(&Setup { replicas: 5, ..Setup::default() });
    // The command would not send this, but execution only stores evidence.
    let motion = Motion::RemoveReplica { replica: ReplicaId(4), concentrates: false };
    let operation = Operation::Propose { motion, evidence: b"trust me".to_vec() };
    let home = ClientHome::load(cluster.nodes[0].home.join("owner")).expect("a home");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let governed = runtime.block_on(async { Client::connect(home)?.govern(&operation).await });
    let Reply::Voted { proposal, .. } = governed.expect("a proposal").reply else {
        panic!("no vote")
    };
    let before = state(&cluster);
    assert_refused(
        as_owner(&cluster, 1, &format!("approve {proposal} --force")),
        1,
        "proves nothing",
    );
    assert_eq!(state(&cluster), before);
}

#[test]
fn on_a_cluster_that_has_not_switched_each_command_says_what_it_waits_for() {
    let cluster = Cluster::start_with(&Setup::raft().unswitched());
    let client = new_client(&cluster, "shop", "acme");
    // Before the switch an owner's key is as unknown to the replicas as this one.
    let (admin, owner) = (cluster.client_home(0), cluster.scratch("shop"));
    for (home, line) in [
        (&admin, "proposals"),
        (&admin, "clients list"),
        (&admin, &format!("clients add {client} --role reader")),
        (&owner, "propose remove-replica 2"),
        (&owner, "approve abcd"),
    ] {
        assert_refused(run_in(home, line), 4, "`conclave status`");
    }
    let status = run_in(&admin, "status").succeeds().stdout;
    assert!(status.contains("conclave-node consent 5"), "{status}");
    let members = run_in(&admin, "members --current -w json").succeeds().json();
    assert_eq!(members.as_array().map(Vec::len), Some(3));
}
