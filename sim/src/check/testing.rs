//! Small facts for the tests of the checks.

use super::{Fact, Roles};
use crate::keys;
use conclave_client_core::client_session::{Completion, Ticket};
use conclave_crypto::digest::Digest;
use conclave_crypto::merkle::MerkleTree;
use conclave_crypto::signature::{Signed, signing_bytes};
use conclave_ledger::executor::Executed;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::evidence::Evidence;
use conclave_protocol::membership::Limits;
use conclave_protocol::message::{
    Attestation, Batch, BlockHeader, BlockResult, Request, RequestBody, SignedRequest, result_leaf,
};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::{Proof, ProvenBlock};
use conclave_protocol::types::{Epoch, ReplicaId, RequestNumber, Sequence, SessionId, Timestamp};
use conclave_protocol::{kind, wire};
use std::cell::OnceCell;
use std::sync::Arc;

/// Returns the roles of a run with two correct clients, 0 and 1. Client 9 is a hostile one.
pub(crate) fn roles(n: u16, traitors: &[u16]) -> Roles {
    let genesis = Arc::new(keys::genesis(n, 10, Limits::default()));
    Roles::new(genesis, traitors.iter().copied().collect(), 2)
}

pub(crate) fn request(client: u16, number: u64) -> SignedRequest {
    let key = keys::client(client);
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(number),
        acknowledged: RequestNumber(0),
        operations: Vec::new(),
    };
    let cluster = roles(4, &[]).genesis.cluster();
    SignedRequest::sign(&Request { client: key.public(), body }, &key, &cluster)
}

/// Returns a block with these requests, each given by client and number, all of which were executed.
pub(crate) fn block(height: u64, requests: &[(u16, u64)]) -> Executed {
    let genesis = roles(4, &[]).genesis;
    let requests: Vec<_> =
        requests.iter().map(|(client, number)| Arc::new(request(*client, *number))).collect();
    let outcome = wire::encode(&Outcome::Executed(Vec::new()));
    let results: Vec<_> = requests
        .iter()
        .map(|request| BlockResult { request: request.digest(), outcome: outcome.clone() })
        .collect();
    let leaves = results.iter().map(|it| result_leaf(&it.request, &it.outcome)).collect();
    let tree = MerkleTree::new(leaves);
    let keys = requests.iter().map(|request| request.key()).collect();
    let batch = Arc::new(Batch::new(Timestamp(0), false, None, requests));
    let header = BlockHeader {
        cluster: genesis.cluster(),
        epoch: Epoch(0),
        height: Sequence(height),
        parent: Digest::ZERO,
        timestamp: Timestamp(0),
        batch: batch.digest(),
        results_root: tree.root(),
        membership: genesis.membership.digest(),
        next_epoch: Epoch(0),
    };
    let (hash, attestation) = (header.hash(), OnceCell::new());
    Executed {
        header,
        hash,
        batch,
        keys,
        results,
        tree,
        changes: None,
        checkpoint: None,
        attestation,
    }
}

fn attestation(header: &BlockHeader, replica: u16) -> Signed<Attestation> {
    let value = Attestation {
        epoch: header.epoch,
        height: header.height,
        header: header.hash(),
        replica: ReplicaId(replica),
    };
    Signed::sign(value, &keys::replica(replica), &header.cluster)
}

pub(crate) fn executed(replica: u16, executed: &Executed) -> Fact<'_> {
    Fact::Executed { replica, executed }
}

/// The answer at this position, attested by replicas 0 and 1.
pub(crate) fn completion(block: &Executed, position: usize) -> Completion {
    let request = request(0, block.keys[position].number.0);
    let attestations =
        (0..2).map(|id| (ReplicaId(id), attestation(&block.header, id).signature)).collect();
    let proven = ProvenBlock { header: block.header.clone(), attestations };
    let result = block.results[position].outcome.clone();
    let path = block.tree.path(position);
    let proof = Proof { request, result, path, block: Arc::new(proven) };
    let outcome = Outcome::Executed(Vec::new());
    Completion { ticket: Ticket(block.keys[position].number.0), outcome, proof }
}

pub(crate) fn answered(client: u16, completion: &Completion) -> Fact<'_> {
    Fact::Answered { client, completion, links: &[], called: 0, is_signed: true }
}

pub(crate) fn status(epoch: u64, view: u64) -> EngineStatus {
    EngineStatus {
        epoch: Epoch(epoch),
        view,
        role: "backup".to_owned(),
        primary: None,
        normal: true,
        decided: Sequence(0),
        stable: Sequence(0),
        proven: Sequence(0),
        pending: 0,
        view_changes: 0,
        suspicion: None,
    }
}

/// Two statements signed by `signer` that name `culprit`.
pub(crate) fn evidence(culprit: u16, signer: u16) -> Evidence {
    let cluster = roles(4, &[]).genesis.cluster();
    let statement = |byte: u8| {
        // View and sequence, then the digest of a batch.
        let body = [vec![0; 16], vec![byte; 32]].concat();
        let covered = signing_bytes(&cluster, 0, kind::PREPARE, &body);
        (body, keys::replica(signer).sign(&covered))
    };
    let (one, other) = (statement(1), statement(2));
    Evidence::contradiction(ReplicaId(culprit), Epoch(0), kind::PREPARE, one, other)
}
