//! Former members that still have their keys: f+1 of them can attest any block of an epoch in which they voted.
//!
//! Tries: they answer a client's new request with a block of the first epoch, and they make a receipt of a block far
//! above their removal, without the changes of members.
//! Stopped by: a client refuses epochs whose end it knew when it sent the request, and a receipt above a pin must
//! contain the pin's changes of members. They do deceive a client that has only the genesis, so they try it only on one
//! that knows of their removal.

use crate::keys;
use conclave_crypto::digest::Digest;
use conclave_crypto::merkle::MerkleTree;
use conclave_crypto::signature::{Signature, Signed};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{
    Attestation, BlockHeader, BlockReplies, ResultEntry, result_leaf,
};
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::receipt::Receipt;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;

/// The replies by which these members of the genesis refuse a request in a first block that never was.
#[must_use]
pub fn replies(genesis: &Genesis, members: &[u16], request: Digest) -> Vec<BlockReplies> {
    let result = wire::encode(&Outcome::Refused(Refusal::NotRegistered));
    let tree = MerkleTree::new(vec![result_leaf(&request, &result)]);
    let header = BlockHeader {
        cluster: genesis.cluster(),
        epoch: Epoch(0),
        height: Sequence(1),
        parent: Digest::ZERO,
        timestamp: Timestamp(0),
        batch: Digest::ZERO,
        results_root: tree.root(),
        membership: genesis.membership.digest(),
        next_epoch: Epoch(0),
    };
    let results = vec![ResultEntry { request, result, path: tree.path(0) }];
    let reply = |id: &u16| {
        let (replica, attestation) = attest(&header, *id);
        BlockReplies { header: header.clone(), replica, attestation, results: results.clone() }
    };
    members.iter().map(reply).collect()
}

/// A receipt of a later block and epoch than this one, which f+1 members of the genesis attest.
#[must_use]
pub(crate) fn receipt_above(genesis: &Genesis, pin: &Receipt) -> Receipt {
    let mut forged = pin.clone();
    let header = &mut forged.header;
    header.height = header.height.plus(100);
    header.epoch = header.next_epoch.next();
    header.next_epoch = header.epoch;
    header.membership = genesis.membership.digest();
    let signers = 0..genesis.sizes().f_plus_one() as u16;
    forged.attestations = signers.map(|id| attest(&forged.header, id)).collect();
    forged.epochs.clear();
    forged
}

fn attest(header: &BlockHeader, id: u16) -> (ReplicaId, Signature) {
    let (epoch, height, replica) = (header.epoch, header.height, ReplicaId(id));
    let value = Attestation { epoch, height, header: header.hash(), replica };
    (replica, Signed::sign(value, &keys::replica(id), &header.cluster).signature)
}
