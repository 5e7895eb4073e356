//! Runs the procedures of `docs/operate/members.md`, each on a cluster that the tutorial has set up.

use super::machines::Machines;
use super::tutorial::{self, adapted, between, commands};
use super::{page, sections};
use conclave_protocol::protocols::EngineKind;
use conclave_tests::traitor::Attack;
use conclave_tests::wait;
use serde_json::Value;

struct Reader(Machines);

impl Reader {
    fn new(protocol: EngineKind) -> Self {
        Self(tutorial::follow(&adapted(&page("start/tutorial.md"), protocol, "trade-ledger")))
    }

    fn follow(&mut self, heading: &str) {
        let page = page("operate/members.md");
        let (_, section) = sections(&page).find(|(it, _)| *it == heading).expect("a section");
        self.0.follow(section);
    }

    /// Runs a command of Carrier's client.
    fn run(&self, arguments: &str) -> Value {
        self.0.workstations[1].run(&format!("conclave --home client -w json {arguments}")).json()
    }

    fn until(&self, arguments: &str) {
        wait::until(arguments, || {
            let outcome =
                self.0.workstations[0].attempt(&format!("conclave --home client {arguments}"));
            if outcome.code == 0 { Ok(()) } else { Err(outcome.stderr) }
        });
    }

    fn members(&self) -> Vec<Value> {
        self.run("members --current").as_array().expect("a list").clone()
    }

    /// Asserts that these are the voters, that they take a write, and that the node which the page started still runs.
    fn ends_with_voters(&mut self, expected: &[u64]) {
        let voters = self.members().into_iter().filter(|row| row["seat"] == "voter");
        assert_eq!(voters.map(|row| row["replica"].clone()).collect::<Vec<_>>(), expected);
        self.run("put Carrier/after the-change");
        assert_eq!(self.0.nodes[4].ended(), None);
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
    assert_eq!(commands(between(&page("operate/members.md"), "## Join", "## Leave"), "Bank"), 6);
    let mut reader = Reader::new(EngineKind::Pbft);
    reader.0.workstations[0]
        .run("conclave-node join-file --make-key --key k --organization Eve --id 9 --host ::1 >eve.join
            conclave --home owner withdraw $(conclave --home owner propose add-replica eve.join --force)")
        .says(&["has no owner, prefix and client"]);
    reader.follow("Join");
    reader.ends_with_voters(&[0, 1, 2, 3, 4]);
    reader.0.servers[4].run("test ! -e replica/owner");
    reader.follow("Leave");
    reader.ends_with_voters(&[0, 1, 2, 4]);
    let leaver = &mut reader.0.nodes[3];
    assert!(wait::until("the leaver to exit", || leaver.ended().ok_or(String::new())).success());
    reader.follow("Clients and replicas that were away");
    reader.run("put Carrier/k v --receipt after.json");
    reader.run("receipt verify admission.json --genesis genesis.toml");
    reader.run("receipt verify after.json --genesis genesis.toml");
}

#[test]
fn a_replica_is_replaced() {
    let mut reader = Reader::new(EngineKind::Pbft);
    let owner = reader.members()[3]["owner"].clone();
    reader.follow("Replace a replica");
    reader.ends_with_voters(&[0, 1, 2, 4]);
    assert_eq!(reader.members()[3]["owner"], owner);
    // Without replica 0, a write needs the new one's vote.
    drop(reader.0.nodes.remove(0));
    reader.run("put Carrier/k v");
}

#[test]
fn a_raft_replica_that_lost_its_journal_is_replaced() {
    let mut reader = Reader::new(EngineKind::Raft);
    reader.0.nodes[3].stop();
    reader.0.servers[3].run("rm -r replica/data");
    reader.follow("Replace a replica");
    reader.ends_with_voters(&[0, 1, 2, 4]);
    drop(reader.0.nodes.remove(0));
    reader.run("put Carrier/k v");
}

#[test]
fn a_replica_votes_with_its_rotated_key() {
    let mut reader = Reader::new(EngineKind::Pbft);
    let before = reader.members()[3]["key"].clone();
    reader.follow("Rotate a replica's key");
    assert_ne!(reader.members()[3]["key"], before);
    drop(reader.0.nodes.remove(2));
    reader.run("put Carrier/k v --receipt after.json");
    reader.run("receipt verify after.json --genesis genesis.toml");
}

#[test]
fn clients_organizations_limits_and_owners_change() {
    let mut reader = Reader::new(EngineKind::Pbft);
    reader.follow("Add and revoke clients");
    assert_eq!(reader.run("history Harbor/shop/opens")["versions"][0]["client_name"], "web shop");
    reader.0.workstations[1]
        .run("conclave --home owner clients name $(conclave-node show-key client/key) Büro");
    assert_eq!(reader.run("clients list --organization Carrier")[0]["name"], "Büro");
    reader.follow("Change an organization or a limit");
    reader.follow("Change an owner");
    let vault = reader.0.workstations[3].run("cat vault.key").stdout;
    assert_eq!(reader.members()[3]["owner"], vault.trim());
}

#[test]
fn a_proven_liar_is_expelled() {
    let mut reader = Reader::new(EngineKind::Pbft);
    reader.0.nodes[3].stop();
    // This lie does not depend on who leads.
    let traitor =
        format!("conclave-traitor start --home replica --attack {}", Attack::Checkpoints.name());
    reader.0.nodes[3] = reader.0.servers[3].start(&traitor);
    reader.until("put Harbor/k v; conclave --home client evidence get 3 --out first");
    reader.0.follow(between(&page("operate/members.md"), "## Join", "Both machines print"));
    // An owner waits only seconds for the replica, and a busy machine may need longer to open its ledger.
    reader.0.servers[4].run("until grep -q recovered node.log; do sleep 0.1; done");
    // Nobody can vouch for the keys while the replica is silent.
    reader.0.servers[4].run(
        "conclave-node init --join --genesis exchange/genesis.toml --organization Absent --id 9 --address $HOST:27190 \
           --client-address $HOST:27191 --no-owner --home absent; cp absent/replica.join exchange/absent",
    );
    reader.0.workstations[4]
        .run("conclave join-file exchange/absent --prefix Absent/ --owner-home absent-owner --client-home absent-client");
    reader.0.workstations[0]
        .attempt("conclave --home owner propose add-replica exchange/absent --observer")
        .exits(4)
        .says(&["cannot be asked for its owner", "--force"]);
    let greedy = "cp exchange/Bank.join exchange/greedy; conclave join-file exchange/greedy --prefix Harbor/bank/";
    reader.0.workstations[4].run(greedy);
    reader.0.workstations[0]
        .attempt("conclave --home owner propose add-replica exchange/greedy")
        .exits(3)
        .says(&["overlaps"]);
    // A relay can add its own owner to the replica's plain join file.
    reader.0.servers[4].run("cp replica/replica.join exchange/relayed");
    reader.0.workstations[0]
        .run("conclave join-file exchange/relayed --prefix Bank/ --owner-home second --client-home writer");
    reader.0.workstations[0]
        .attempt("conclave --home owner propose add-replica exchange/relayed")
        .exits(4)
        .says(&["replica 4 names the owner", "somebody else may have completed it"]);
    let forced = "conclave --home owner withdraw $(conclave --home owner propose add-replica exchange/relayed --force)";
    reader.0.workstations[0].run(forced).says(&["warning: replica 4 names the owner"]);
    // The owner's statement is in the file, so a relayer can also keep that, and change only the writer.
    reader.0.servers[4].run("cp replica/replica.join exchange/mixed");
    reader.0.workstations[4]
        .run("conclave join-file exchange/mixed --prefix Bank/ --client-home relayer");
    reader.0.workstations[0]
        .attempt("conclave --home owner propose add-replica exchange/mixed")
        .exits(4)
        .says(&["replica 4 names another writer or prefix"]);
    reader.follow("Expel a liar");
    reader.ends_with_voters(&[0, 1, 2, 4]);
}

#[test]
fn an_observer_follows_the_ledger_without_a_vote() {
    let mut reader = Reader::new(EngineKind::Pbft);
    reader.follow("Add an observer");
    reader.ends_with_voters(&[0, 1, 2, 3]);
    assert_eq!(reader.members()[4]["seat"], "observer");
    reader.until("get Carrier/after --observer 4 --require");
}
