//! PBFT in a cluster: certified states, rejoining, and the check that no replica signs two digests for one slot.

use super::{Cluster, Clustered, Disk, Node};
use crate::common::Ledger;
use crate::common::driver::journal_of;
use crate::common::fixture::{replica_key, request};
use crate::common::forge::Forge;
use conclave_consensus::agreement::engine::Input;
use conclave_consensus::agreement::pbft::Pbft;
use conclave_consensus::agreement::pbft::message::Message;
use conclave_consensus::common::message::{
    Batch, Change, Checkpoint, CheckpointCertificate, CheckpointVote, Rejoin,
};
use conclave_consensus::common::types::{Epoch, ReplicaId, Sequence};
use conclave_consensus::host::{LedgerTask, ReplicaOutput};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::signature::Signed;
use std::collections::BTreeMap;
use std::sync::Arc;

pub type PbftCluster = Cluster<Pbft>;

/// Everything that each replica ever signed, by replica, epoch, view, sequence and kind.
type Signatures = BTreeMap<(u16, u64, u64, u64, u8), Digest>;

impl Clustered for Pbft {
    const REPLICAS_MAY_LIE: bool = true;

    type Checks = Signatures;

    fn seed(cluster: &mut PbftCluster, id: u16) -> u64 {
        cluster.now ^ u64::from(id)
    }

    fn check_output(signed: &mut Signatures, id: u16, output: &ReplicaOutput<Message>) {
        let reads = matches!(output, ReplicaOutput::Ledger(LedgerTask::ReadFrom(..)));
        assert!(!reads, "PBFT gives no such task: {output:?}");
        if let ReplicaOutput::Send { message, .. } = output {
            note_signature(signed, id, message);
        }
    }

    fn store_stable(node: &mut Node<Self>, certificate: &CheckpointCertificate) {
        assert!(node.ledger.height >= certificate.checkpoint.height);
        node.ledger.on_stable(certificate);
        node.disk.ledger = node.ledger.clone();
    }

    fn fetch(cluster: &mut PbftCluster, id: u16, height: Sequence) {
        if let Some(certificate) = cluster.certificate(id, height) {
            cluster.transfer(id, certificate);
        }
    }

    fn repair(cluster: &mut PbftCluster, id: u16, certificate: CheckpointCertificate) {
        cluster.transfer(id, certificate);
    }
}

impl PbftCluster {
    /// Replaces the disk of a replica that is down. The new one holds nothing but the marker with which the replica
    /// asks to rejoin.
    pub fn wipe(&mut self, id: u16, nonce: u64) {
        let marker = Pbft::rejoin_marker(digest("test-nonce", &[&nonce.to_le_bytes()]));
        let disk = Disk { journal: journal_of(vec![marker]), ledger: Ledger::new(&self.genesis) };
        self.down.insert(id, disk);
    }

    pub fn forge(&self) -> Forge {
        Forge { cluster: self.cluster() }
    }

    /// A batch of one request.
    pub fn batch(&self, client: u64, number: u64) -> Arc<Batch> {
        let request = request(&self.cluster(), client, number);
        let wall = self.wall(0);
        Arc::new(Batch::new(wall, false, None, vec![request]))
    }

    /// Proposes, with replica 0's key, a batch with request `number` of each of these clients, in the slot `number`.
    pub fn propose(&mut self, clients: &[u64], number: u64) {
        let cluster = self.cluster();
        let requests = clients.iter().map(|client| request(&cluster, *client, number)).collect();
        let batch = Arc::new(Batch::new(self.wall(1), false, None, requests));
        let message = self.forge().pre_prepare(0, 0, number, &batch);
        self.send_all(0, &message);
    }

    /// Signs a Rejoin as this replica, as an attacker might replay it.
    pub fn rejoin(&self, id: u16, epoch: u64, nonce: u64) -> Change {
        let value = Rejoin {
            epoch: Epoch(epoch),
            replica: ReplicaId(id),
            nonce: digest("test-nonce", &[&nonce.to_le_bytes()]),
        };
        let key = replica_key(id);
        Change::Rejoin(Signed::sign(value, &key, &self.cluster()))
    }

    /// Gives a replica a certified state, whether it asked for one or not.
    pub fn install(&mut self, id: u16, certificate: CheckpointCertificate) {
        self.transfer(id, certificate);
        self.drive(id);
    }

    /// The certificate of the checkpoint at this height, signed by a quorum of others, if one of them has the block.
    fn certificate(&self, asker: u16, height: Sequence) -> Option<CheckpointCertificate> {
        let others = || self.nodes.values().filter(|node| node.id != asker);
        let (header, _) = others().find_map(|node| node.ledger.blocks.get(&height))?;
        let checkpoint = Checkpoint {
            epoch: header.epoch,
            height,
            header: header.hash(),
            state_root: digest("test-root", &[header.hash().as_bytes()]),
        };
        let mut ends = others().flat_map(|node| &node.ledger.epoch_ends);
        let began = ends.find(|end| end.next.epoch == header.epoch);
        let members = began.map_or(&self.genesis.membership, |end| &end.next);
        let signers = members.ids().filter(|id| id.0 != asker).take(members.sizes().quorum());
        let sign = |replica: ReplicaId| {
            let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica };
            let cluster = self.genesis.cluster();
            (replica, Signed::sign(vote, &replica_key(replica.0), &cluster).signature)
        };
        let signatures = signers.map(sign).collect();
        Some(CheckpointCertificate { checkpoint, signatures })
    }

    /// State transfer: takes the state of a replica that holds it, at once.
    fn transfer(&mut self, id: u16, certificate: CheckpointCertificate) {
        let height = certificate.checkpoint.height;
        let source = self
            .nodes
            .values()
            .filter(|_| self.serves_states)
            .find(|node| node.id != id && node.ledger.blocks.contains_key(&height))
            .map(|node| node.ledger.clone());
        let Some(source) = source else { return };
        let mut ledger = Ledger::new(&self.genesis);
        for (sequence, (_, committed)) in &source.blocks {
            if *sequence > height {
                break;
            }
            ledger.execute(committed);
            let end = source.epoch_ends.iter().find(|end| end.header.height == *sequence);
            if let Some(end) = end.filter(|_| *sequence < height) {
                ledger.on_stable(&end.certificate);
            }
        }
        assert_eq!(ledger.header, certificate.checkpoint.header);
        // The state has the members of the next epoch, and no proof of how that epoch began.
        if let Some(next) = ledger.pending_epoch.take() {
            (ledger.membership, ledger.base) = (next.membership, height);
        }
        ledger.on_stable(&certificate);
        let next = ledger.blocks[&height].0.next_epoch;
        self.replace_ledger(id, ledger, Input::Installed { certificate, next, proof: Vec::new() });
    }
}

/// Checks that no replica ever signs two digests for one slot, across its restarts.
fn note_signature(signed: &mut Signatures, from: u16, message: &Message) {
    let (kind, vote) = if let Message::PrePrepare(message) = message {
        (2, message.vote)
    } else if let Message::Prepare(vote) = message {
        (3, *vote)
    } else if let Message::Commit(vote) = message {
        (4, *vote)
    } else {
        return;
    };
    let statement = vote.statement;
    let slot = (from, statement.epoch.0, statement.view.0, statement.sequence.0, kind);
    let known = signed.entry(slot).or_insert(statement.digest);
    assert_eq!(*known, statement.digest, "replica {from} signed twice for {statement}");
}
