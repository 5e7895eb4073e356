//! Forgers of the past: they hold every key that has left the cluster, and the keys of up to f present voters.
//!
//! Tries: they sign headers as members of an earlier epoch: inside it, above its end, dated after its end, and as
//! another end of it. They also certify another state for its true end.
//! Stopped by: a header has to lie between the proven changes of members, and a browser calls it proven only if f+1
//! present voters name it too. A receipt that they forge inside their epoch does pass, with a warning.

use crate::keys;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::{Signature, Signed};
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::membership::Member;
use conclave_protocol::message::{
    Attestation, BlockHeader, Checkpoint, CheckpointCertificate, CheckpointVote,
};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Timestamp;

/// A block with other results, which fits wherever the true one does.
#[must_use]
pub(crate) fn with_other_results(header: &BlockHeader) -> BlockHeader {
    BlockHeader { results_root: Digest::from_bytes([1; 32]), ..header.clone() }
}

/// Headers of the members whom `end` replaced that cannot be true, each with its fault. `inside` is a true header of
/// these members that ends no epoch.
#[must_use]
pub fn misplaced(inside: &BlockHeader, end: &BlockHeader) -> [(&'static str, BlockHeader); 3] {
    let timestamp = Timestamp(end.timestamp.0 + 1);
    let other_end = BlockHeader { height: inside.height, ..end.clone() };
    [
        ("above their end", BlockHeader { height: end.height.plus(7), ..inside.clone() }),
        ("dated after their end", BlockHeader { timestamp, ..inside.clone() }),
        ("as another end", other_end),
    ]
}

/// The true end of an epoch with another state, certified by a quorum of that epoch's `members`.
#[must_use]
pub(crate) fn with_other_state(end: &EpochLink, members: &[Member]) -> TransferTarget {
    let state_root = Digest::from_bytes([1; 32]);
    let checkpoint = Checkpoint { state_root, ..end.certificate.checkpoint.clone() };
    let quorum = &members[..end.certificate.signatures.len().min(members.len())];
    let certificate = certificate(checkpoint, quorum, &end.header.cluster);
    TransferTarget { header: end.header.clone(), certificate }
}

/// The CHECKPOINTs of these members.
pub(crate) fn certificate(
    checkpoint: Checkpoint,
    members: &[Member],
    cluster: &Digest,
) -> CheckpointCertificate {
    let vote = |member: &Member| {
        let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: member.id };
        (member.id, Signed::sign(vote, &keys::secret_of(&member.key), cluster).signature)
    };
    let signatures = members.iter().map(vote).collect();
    CheckpointCertificate { checkpoint, signatures }
}

/// This member's attestation of a header.
#[must_use]
pub fn attestation(header: &BlockHeader, member: &Member) -> Signature {
    let (epoch, height, replica) = (header.epoch, header.height, member.id);
    let value = Attestation { epoch, height, header: header.hash(), replica };
    Signed::sign(value, &keys::secret_of(&member.key), &header.cluster).signature
}
