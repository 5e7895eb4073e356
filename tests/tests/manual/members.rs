//! Runs the procedures of `docs/operate/members.md`, each on a cluster of its own.
//!
//! A `text` block is the output of the block before it. A line that ends with `&` starts a node.

use super::shell::{Running, Shell, blocks, matches};
use super::{page, sections};
use conclave_config::home::node_config::NodeHome;
use conclave_tests::node::Node;
use conclave_tests::traitor::Attack;
use conclave_tests::{Cluster, Setup, wait};
use serde_json::Value;

/// A cluster, and the nodes that the page has added to it.
struct Reader {
    started: Vec<Running>,
    shell: Shell,
    cluster: Cluster,
}

impl Reader {
    fn new(cluster: Cluster) -> Self {
        let directory = cluster.base().parent().expect("the directory of `net`").to_owned();
        let host = cluster.network().host(cluster.nodes.len());
        Self { started: Vec::new(), shell: Shell::new(directory, &format!("HOST={host}")), cluster }
    }

    fn of_testnet() -> Self {
        Self::new(Cluster::start())
    }

    fn follow(&mut self, heading: &str) {
        let page = page("operate/members.md");
        let (_, section) = sections(&page).find(|(it, _)| *it == heading).expect("a section");
        let mut output = String::new();
        for (language, text) in blocks(section) {
            if language == "text" {
                assert!(matches(text, &output), "the page shows:\n{text}\nprinted was:\n{output}");
                continue;
            }
            let (before, after) = text.split_once(" &\n").unwrap_or((text, ""));
            let at = before.find("conclave-node start").unwrap_or(before.len());
            output = self.shell.run(&before[..at]).stdout;
            self.started.extend((at < before.len()).then(|| self.shell.start(&before[at..])));
            output += &self.shell.run(after).stdout;
        }
    }

    fn members(&self) -> Vec<Value> {
        let rows = self.shell.run("conclave members --current -w json --home net/client1").json();
        rows.as_array().expect("a list").clone()
    }

    /// Asserts that these are the voters, that they take a write, and that a node which the page started still runs.
    fn ends_with_voters(&mut self, expected: &[u64]) {
        let voters = self.members().into_iter().filter(|row| row["seat"] == "voter");
        assert_eq!(voters.map(|row| row["replica"].clone()).collect::<Vec<_>>(), expected);
        self.shell.run("conclave put after the-change --home net/client1");
        assert!(self.started.iter_mut().all(|node| node.ended().is_none()), "a new node has ended");
    }

    fn verifies(&self, receipt: &str) {
        self.shell.run(&format!("conclave receipt verify {receipt} --genesis net/genesis.toml"));
    }
}

#[test]
fn every_procedure_of_the_page_has_a_test() {
    let page = page("operate/members.md");
    for (heading, _) in sections(&page).filter(|(_, text)| text.contains("```sh")) {
        let call = format!("follow(\"{heading}\")");
        assert!(include_str!("members.rs").contains(&call), "no test follows {heading}");
    }
}

#[test]
fn an_organization_joins_and_another_leaves() {
    let mut reader = Reader::of_testnet();
    reader.follow("Join");
    reader.ends_with_voters(&[0, 1, 2, 3, 4]);
    reader.follow("Leave");
    reader.ends_with_voters(&[0, 1, 2, 4]);
    assert!(reader.cluster.nodes[3].wait_for_exit().success());
    reader.follow("Clients and replicas that were away");
    reader.shell.run("conclave put k v --receipt after.json --home net/client1");
    reader.verifies("admission.json");
    reader.verifies("after.json");
}

#[test]
fn a_replica_is_replaced() {
    let mut reader = Reader::of_testnet();
    reader.follow("Replace a replica");
    reader.ends_with_voters(&[0, 1, 2, 4]);
    // Without replica 0, a write needs the new one's vote.
    reader.cluster.nodes[0].kill();
    reader.shell.run("conclave put k v --home net/client1");
}

#[test]
fn a_raft_replica_that_lost_its_journal_is_replaced() {
    let mut reader = Reader::new(Cluster::start_with(&Setup::raft()));
    reader.cluster.nodes[2].kill();
    reader.cluster.nodes[2].wipe();
    reader.follow("Replace a Raft replica that lost its journal");
    reader.ends_with_voters(&[0, 1, 3]);
    reader.cluster.nodes[0].kill();
    reader.shell.run("conclave put k v --home net/client1");
}

#[test]
fn a_replica_votes_with_its_rotated_key() {
    let mut reader = Reader::of_testnet();
    let before = reader.members()[3]["key"].clone();
    reader.follow("Rotate a replica's key");
    assert_ne!(reader.members()[3]["key"], before);
    reader.cluster.nodes[2].kill();
    reader.shell.run("conclave put k v --receipt after.json --home net/client1");
    reader.verifies("after.json");
}

#[test]
fn clients_organizations_limits_and_owners_change() {
    let mut reader = Reader::of_testnet();
    reader.follow("Add and revoke clients");
    reader.follow("Change an organization or a limit");
    reader.follow("Change an owner");
    let vault = reader.shell.run("cat vault.key").stdout;
    assert_eq!(reader.members()[3]["owner"], vault.trim());
}

#[test]
fn a_proven_liar_is_expelled() {
    let mut cluster = Cluster::generate(&Setup::default());
    // This lie does not depend on who leads, which the switch changes.
    cluster.nodes[0].start_as_traitor(Attack::Checkpoints);
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.wait_owned();
    wait::until("a correct replica to hold evidence", || {
        let status = cluster.nodes[1].status()?;
        let accuses = status["accused"].as_array().is_some_and(|rows| !rows.is_empty());
        accuses.then_some(()).ok_or_else(|| status.to_string())
    });
    let mut reader = Reader::new(cluster);
    reader.follow("Expel a liar");
    reader.ends_with_voters(&[1, 2, 3, 4]);
}

#[test]
fn an_observer_follows_the_ledger_without_a_vote() {
    let mut reader = Reader::of_testnet();
    reader.follow("Add an observer");
    reader.ends_with_voters(&[0, 1, 2, 3]);
    assert_eq!(reader.members()[4]["seat"], "observer");
    let written = reader.shell.run("conclave put k v -w json --home net/client1").json();
    let home = reader.cluster.base().with_file_name("auditor");
    let http = NodeHome::load(&home).expect("a home").config.http_address.expect("a default");
    let observer = Node::new(home, http);
    wait::until("the observer to execute the write", || {
        let height = observer.status_number("height")?;
        (Some(height) >= written["height"].as_u64()).then_some(()).ok_or(format!("at {height}"))
    });
}
