//! Messages as a traitor can sign them: with any content, but with its own key only.

use super::{TraitorContext, forge};
use crate::random::Random;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::{Signature, Signed};
use conclave_engines::pbft::message::Message;
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::{CheckpointCertificate, Request, RequestBody, SignedRequest};
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::statements::prepared::PreparedCertificate;
use conclave_protocol::statements::view_change::{NewView, Sealed, ViewChange};
use conclave_protocol::types::{Epoch, ReplicaId, RequestNumber, Sequence, SessionId, View};
use std::sync::Arc;

/// Signs a PRE-PREPARE, PREPARE or COMMIT.
#[must_use]
pub fn vote(
    key: &SecretKey,
    cluster: &Digest,
    kind: u8,
    epoch: Epoch,
    view: View,
    sequence: Sequence,
    digest: Digest,
) -> Vote {
    let statement = Statement { epoch, view, sequence, digest };
    Vote { statement, signature: key.sign(&statement.covered(cluster, kind)) }
}

/// Signs a prevote or precommit for nil in the round of this vote.
#[must_use]
pub fn nil(context: &TraitorContext<'_>, kind: u8, vote: &Vote) -> Vote {
    let Statement { epoch, view, sequence, .. } = vote.statement;
    context.vote(kind, epoch, view, sequence, Statement::NIL)
}

/// The place of a replica in an order of the others that changes from round to round. A liar favours the first ones.
#[must_use]
pub fn place(context: &TraitorContext<'_>, of: ReplicaId, round: &Statement) -> usize {
    let others = context.others();
    let first = Random::new(round.sequence.0 ^ round.view.0.rotate_left(32)).index(others.len());
    let index = others.iter().position(|other| *other == of).unwrap_or(first);
    (index + others.len() - first) % others.len()
}

/// Signs a VIEW-CHANGE with any certificates.
#[must_use]
pub fn view_change(
    key: &SecretKey,
    cluster: &Digest,
    (epoch, view, replica): (Epoch, View, ReplicaId),
    certificate: Option<CheckpointCertificate>,
    prepared: Vec<PreparedCertificate>,
) -> Arc<Sealed<ViewChange>> {
    let stable = certificate.as_ref().map_or(Sequence(0), |proof| proof.checkpoint.height);
    let change = ViewChange { epoch, view, replica, stable, certificate, prepared };
    Arc::new(Sealed::new(Signed::sign(change, key, cluster)))
}

/// Signs a NEW-VIEW that names any VIEW-CHANGEs and proposals.
#[must_use]
pub fn new_view(
    key: &SecretKey,
    cluster: &Digest,
    epoch: Epoch,
    view: View,
    changes: Vec<(ReplicaId, Digest)>,
    proposals: Vec<Vote>,
) -> Message {
    let new_view = NewView { epoch, view, changes, proposals };
    Message::NewView(Arc::new(Sealed::new(Signed::sign(new_view, key, cluster))))
}

/// 64 bytes that are nobody's signature.
#[must_use]
pub fn garbage(random: &mut Random) -> Signature {
    let mut bytes = [0; 64];
    bytes[..32].copy_from_slice(&random.bytes());
    // The upper bits of S are zero, so that the signature is refused by the equation and not by its form.
    bytes[32..56].copy_from_slice(&random.bytes()[..24]);
    Signature::from_bytes(bytes)
}

/// A request in the name of some client of the genesis, which never signed it.
#[must_use]
pub(crate) fn request_of(context: &mut TraitorContext<'_>, number: u64) -> SignedRequest {
    let victim = context.random.index(context.genesis.clients.len());
    let client = context.genesis.clients[victim].key;
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(number),
        acknowledged: RequestNumber(number.saturating_sub(1)),
        operations: Transaction::put("k0", b"forged").encode(),
    };
    SignedRequest::sign(&Request { client, body }, context.key(), &context.cluster)
}

/// Returns a wrong statement that is close to this one.
#[must_use]
pub fn beside(random: &mut Random, statement: Statement) -> Statement {
    let mut close = statement;
    match random.below(8) {
        0 => close.view = View(close.view.0.saturating_add(1)),
        1 => close.view = View(close.view.0.saturating_sub(1)),
        2 => close.sequence = close.sequence.plus(1),
        3 => close.sequence = close.sequence.minus(1),
        4 => close.epoch = Epoch(close.epoch.0.saturating_add(1)),
        5 => close.epoch = Epoch(close.epoch.0.saturating_sub(1)),
        6 => close.digest = Digest::ZERO,
        _ => close.digest = Digest::from_bytes(random.bytes()),
    }
    close
}

impl TraitorContext<'_> {
    /// Signs a PRE-PREPARE, PREPARE or COMMIT as itself.
    #[must_use]
    pub fn vote(
        &self,
        kind: u8,
        epoch: Epoch,
        view: View,
        sequence: Sequence,
        digest: Digest,
    ) -> Vote {
        forge::vote(&self.key, &self.cluster, kind, epoch, view, sequence, digest)
    }
}
