//! Raft in a cluster: leaders, unsigned states, and the checks that a term has one leader and an entry one term.

use super::{Cluster, Clustered, Node};
use crate::common::Ledger;
use crate::common::cluster::wires::Wires;
use conclave_consensus::host::{BackgroundTask, LedgerTask, ReplicaOutput};
use conclave_engines::engine::{Engine, Input};
use conclave_engines::raft::Raft;
use conclave_engines::raft::message::Message;
use conclave_protocol::message::CheckpointCertificate;
use conclave_protocol::types::{Epoch, Sequence};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};

pub type RaftCluster = Cluster<Raft>;

#[derive(Default)]
pub struct Checks {
    /// The leader of each term.
    leaders: BTreeMap<u64, u16>,
    /// The proof of each decided entry, which holds its term.
    proofs: BTreeMap<Sequence, Vec<u8>>,
}

impl Clustered for Raft {
    const REPLICAS_MAY_LIE: bool = false;

    type Checks = Checks;

    fn seed(cluster: &mut RaftCluster, _id: u16) -> u64 {
        cluster.rng.random()
    }

    fn check_state(&self, checks: &mut Checks, id: u16) {
        let status = self.status();
        if status.role == "leader" {
            let leader = *checks.leaders.entry(status.view).or_insert(id);
            assert_eq!(leader, id, "term {} has two leaders", status.view);
        }
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "a test stops at surprises")]
    fn check_output(checks: &mut Checks, id: u16, output: &ReplicaOutput<Message>) {
        match output {
            ReplicaOutput::Ledger(LedgerTask::Commit(committed)) => {
                let known = checks
                    .proofs
                    .entry(committed.sequence)
                    .or_insert_with(|| committed.proof.clone());
                assert_eq!(*known, committed.proof, "r{id} differs at {}", committed.sequence);
            }
            ReplicaOutput::Write(_)
            | ReplicaOutput::TruncateJournal(_)
            | ReplicaOutput::Send { .. }
            | ReplicaOutput::Background(BackgroundTask::Supply { .. })
            | ReplicaOutput::Ledger(
                LedgerTask::Stable(_) | LedgerTask::Fetch(_) | LedgerTask::ReadFrom(..),
            )
            | ReplicaOutput::Halted { .. }
            | ReplicaOutput::Rejected { .. } => {}
            other => panic!("Raft gives no such output: {other:?}"),
        }
    }

    fn store_stable(node: &mut Node<Self>, certificate: &CheckpointCertificate) {
        let height = certificate.checkpoint.height;
        assert!(node.disk.ledger.height >= height, "the journal would forget too much");
    }

    /// Takes the newest state of at least this height that another replica holds.
    fn fetch(cluster: &mut RaftCluster, id: u16, least: Sequence) {
        let served =
            |node: &Node<Self>| node.ledger.checkpoint.clone().filter(|it| it.height >= least);
        let found =
            cluster.nodes.iter().filter(|(other, _)| **other != id && cluster.serves_states);
        let found = found.filter_map(|(_, node)| Some((served(node)?, node.ledger.blocks.clone())));
        let found = found.max_by_key(|(it, _)| it.height);
        let Some((checkpoint, blocks)) = found else {
            let node = cluster.nodes.get_mut(&id).expect("the replica is up");
            return node.replica.push(Input::Unserved);
        };
        let mut ledger = Ledger::new(&cluster.genesis);
        for (_, committed) in blocks.range(..=checkpoint.height).map(|(_, block)| block) {
            ledger.execute(committed);
        }
        assert_eq!(ledger.checkpoint.as_ref(), Some(&checkpoint));
        let proof = ledger.tip().proof;
        let certificate = CheckpointCertificate { checkpoint, signatures: Vec::new() };
        cluster.replace_ledger(id, ledger, Input::Installed { certificate, next: Epoch(0), proof });
    }
}

impl RaftCluster {
    /// The leader of the highest term, when it knows that it leads.
    pub fn leader(&self) -> Option<u16> {
        let status = |(id, node): (&u16, &Node<Raft>)| (node.replica.engine().status(), *id);
        let leaders = self.nodes.iter().map(status).filter(|(status, _)| status.role == "leader");
        leaders.max_by_key(|(status, _)| status.view).map(|(_, id)| id)
    }

    pub fn await_leader(&mut self) -> u16 {
        self.run_until("somebody leads", |cluster| cluster.leader().is_some());
        self.leader().expect("there is a leader")
    }

    /// Kills a follower and takes its ledger, and restarts all replicas without their first blocks. Returns the
    /// follower.
    pub fn lose_ledger_and_blocks(&mut self) -> u16 {
        let follower = (self.await_leader() + 1) % self.size();
        if self.up().contains(&follower) {
            self.kill(follower);
        }
        for number in 1..=40 {
            self.ask_all(2, number);
            self.run_ms(8);
        }
        for id in self.up() {
            self.kill(id);
        }
        let stands = self.down.values().map(|disk| disk.ledger.height).max();
        assert!(stands >= Some(Sequence(32)), "the scenario did not run: {stands:?}");
        self.blocks_begin_at = Sequence(33);
        self.down.get_mut(&follower).expect("it is down").ledger = Ledger::new(&self.genesis);
        self.start_all();
        follower
    }

    /// Repairs the network and starts all replicas. Checks that each executes every executed block, and that none
    /// halted.
    pub fn settle(&mut self) {
        self.wires = Wires::default();
        self.start_all();
        self.run_until("every executed block is executed everywhere", |cluster| {
            let last = cluster.history.last_key_value().map(|(height, _)| *height);
            let reached = |node: &Node<Raft>| Some(node.ledger.height) >= last;
            cluster.nodes.values().all(reached) && cluster.leader().is_some()
        });
        assert!(self.nodes.values().all(|node| node.halted.is_none()), "{}", self.describe());
        assert!(self.suspects().is_empty(), "no replica lost entries");
    }

    /// The replicas of which some leader says that they lost entries.
    pub fn suspects(&self) -> BTreeSet<u16> {
        let engines = self.nodes.values().map(|node| node.replica.engine());
        engines.flat_map(Engine::peers_that_lost_entries).map(|id| id.0).collect()
    }
}
