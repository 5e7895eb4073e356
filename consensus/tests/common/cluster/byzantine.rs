//! A Byzantine engine in a cluster: certified states, rejoining, and the check that no replica ever signs two digests for
//! one slot, across its restarts.

use super::{Cluster, Clustered, Disk, Node};
use crate::common::Ledger;
use crate::common::driver::journal_of;
use crate::common::fixture::replica_key;
use crate::common::start::Startable;
use conclave_consensus::host::ReplicaOutput;
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::signature::Signed;
use conclave_engines::byzantine::rejoin_marker;
use conclave_engines::engine::Input;
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate, CheckpointVote};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;

/// An engine whose replicas may lie.
pub trait Byzantine: Startable {
    /// The kind and the statement of a proposal or vote.
    fn signed(message: &Self::Message) -> Option<(u8, Statement)>;
}

impl Byzantine for Tendermint {
    fn signed(message: &Self::Message) -> Option<(u8, Statement)> {
        message.vote().map(|(kind, vote)| (kind, vote.statement))
    }
}

/// Everything that each replica ever signed, by replica, epoch, view, sequence and kind.
type Signatures = BTreeMap<(u16, u64, u64, u64, u8), Digest>;

impl<E: Byzantine> Clustered for E {
    const REPLICAS_MAY_LIE: bool = true;

    type Checks = Signatures;

    fn seed(cluster: &mut Cluster<E>, id: u16) -> u64 {
        cluster.now ^ u64::from(id)
    }

    fn check_output(signed: &mut Signatures, id: u16, output: &ReplicaOutput<E::Message>) {
        if let ReplicaOutput::Send { message, .. } = output
            && let Some((kind, statement)) = E::signed(message)
        {
            let slot = (id, statement.epoch.0, statement.view.0, statement.sequence.0, kind);
            let known = signed.entry(slot).or_insert(statement.digest);
            assert_eq!(*known, statement.digest, "replica {id} signed twice for {statement}");
        }
    }

    fn store_stable(node: &mut Node<Self>, certificate: &CheckpointCertificate) {
        assert!(node.ledger.height >= certificate.checkpoint.height);
        node.ledger.on_stable(certificate);
        node.disk.ledger = node.ledger.clone();
    }

    fn fetch(cluster: &mut Cluster<E>, id: u16, height: Sequence) {
        if let Some(certificate) = cluster.certificate(id, height) {
            cluster.transfer(id, certificate);
        }
    }

    fn repair(cluster: &mut Cluster<E>, id: u16, certificate: CheckpointCertificate) {
        cluster.transfer(id, certificate);
    }
}

impl<E: Byzantine> Cluster<E> {
    /// Replaces the disk of a replica that is down. The new one holds nothing but the marker with which the replica
    /// asks to rejoin.
    pub fn wipe(&mut self, id: u16, nonce: u64) {
        let marker = rejoin_marker(digest("test-nonce", &[&nonce.to_le_bytes()]));
        let disk = Disk { journal: journal_of(vec![marker]), ledger: Ledger::new(&self.genesis) };
        self.down.insert(id, disk);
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
