//! Decides which signed statements no correct replica makes. Evidence has no other judge.
//!
//! Evidence comes from anywhere, also from a file. So the body of every statement must be one complete encoding of its
//! kind, and the epoch and the replica that it names must be those of the evidence.
//!
//! A kind means the same in every protocol that signs it, so a proof is judged without knowing the cluster's protocol. A
//! vote for nil is a vote like any other: beside a vote for a batch in the same round, it is a contradiction.

use super::{Evidence, EvidenceError, Proof, Subject};
use crate::message::{Attestation, Batch, CheckpointVote};
use crate::request::SignedRequest;
use crate::statements::proposals::follows_from;
use crate::statements::view_change::{NewView, Sealed, ViewChange};
use crate::types::{Sequence, View};
use crate::{kind, wire};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::KeyCache;
use conclave_crypto::mistake;
use serde::de::DeserializeOwned;
use std::sync::Arc;

fn innocent<T>(reason: &'static str) -> Result<T, EvidenceError> {
    Err(EvidenceError::Innocent(reason))
}

/// Checks that no correct replica signs these statements, and returns what they are about. The caller checks the
/// signatures.
pub(super) fn fault(evidence: &Evidence, cluster: &Digest) -> Result<Subject, EvidenceError> {
    match &evidence.proof {
        Proof::Contradiction { first, second } => {
            let one = subject(evidence, &first.body)?;
            let other = subject(evidence, &second.body)?;
            if one != other {
                return innocent("the statements are about different things");
            }
            match first.body.cmp(&second.body) {
                std::cmp::Ordering::Less => Ok(one),
                std::cmp::Ordering::Equal => innocent("the statements are the same"),
                std::cmp::Ordering::Greater => innocent("the statements are in the wrong order"),
            }
        }
        Proof::Unfounded { statement, basis } => {
            let subject = subject(evidence, &statement.body)?;
            match evidence.kind {
                kind::PRE_PREPARE => holds_forged_request(&statement.body, basis, cluster)?,
                kind::NEW_VIEW => wrong_new_view(&statement.body, basis)?,
                _ => return innocent("this type rests on nothing"),
            }
            Ok(subject)
        }
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, EvidenceError> {
    let parsed = wire::decode(body, wire::FRAME_BYTES_MAX);
    parsed.or_else(|_| innocent("a statement is not in the encoding of its type"))
}

/// The subject of a statement. Two statements with the same subject that differ in anything are a contradiction.
fn subject(evidence: &Evidence, body: &[u8]) -> Result<Subject, EvidenceError> {
    let Evidence { culprit, epoch, kind, .. } = *evidence;
    let (signed_in, signed_by, subject) = match kind {
        kind::PRE_PREPARE | kind::PREPARE | kind::COMMIT => {
            let (view, sequence, _digest): (View, Sequence, Digest) = parse(body)?;
            (epoch, culprit, Subject { view, sequence })
        }
        kind::VIEW_CHANGE => {
            let change: ViewChange = parse(body)?;
            let subject = Subject { view: change.view, sequence: Sequence(0) };
            (change.epoch, change.replica, subject)
        }
        kind::NEW_VIEW => {
            let new_view: NewView = parse(body)?;
            let subject = Subject { view: new_view.view, sequence: Sequence(0) };
            (new_view.epoch, culprit, subject)
        }
        kind::CHECKPOINT => {
            let vote: CheckpointVote = parse(body)?;
            let subject = Subject { view: View(0), sequence: vote.checkpoint.height };
            (vote.checkpoint.epoch, vote.replica, subject)
        }
        kind::ATTESTATION => {
            let attestation: Attestation = parse(body)?;
            let subject = Subject { view: View(0), sequence: attestation.height };
            (attestation.epoch, attestation.replica, subject)
        }
        // A replica signs a Rejoin for each journal it loses.
        _ => return innocent("a correct replica may sign several of this type"),
    };
    if signed_in != epoch || signed_by != culprit {
        return innocent("a statement names another epoch or replica");
    }
    Ok(subject)
}

/// Checks that a proposed batch holds a request that its client did not sign. A correct replica verifies a request
/// before it proposes it. It repeats the proposal of an earlier view or round only if a quorum voted for that, and then a
/// correct replica has verified the requests.
fn holds_forged_request(
    body: &[u8],
    basis: &[serde_bytes::ByteBuf],
    cluster: &Digest,
) -> Result<(), EvidenceError> {
    let (_, _, digest): (View, Sequence, Digest) = parse(body)?;
    let [batch] = basis else { return innocent("a proposal names one batch") };
    let Ok(batch) = Batch::decode(batch, wire::FRAME_BYTES_MAX) else {
        return innocent("what it rests on is not a batch");
    };
    if batch.digest() != digest {
        return innocent("the proposal names another batch");
    }
    let keys = KeyCache::new(64);
    let is_signed = |request: &Arc<SignedRequest>| {
        request.verify(&keys, cluster).is_ok()
            && !(request.is_bundled() && mistake!("bundle-taken-for-forgery"))
    };
    if batch.requests.iter().all(is_signed) {
        return innocent("all requests of the batch are signed by their clients");
    }
    Ok(())
}

/// Checks that the O of a NEW-VIEW is not the one that follows from its V (OSDI'99 §4.4), or that its V is not of its
/// view.
fn wrong_new_view(body: &[u8], basis: &[serde_bytes::ByteBuf]) -> Result<(), EvidenceError> {
    let new_view: NewView = parse(body)?;
    if basis.len() != new_view.changes.len() {
        return innocent("V is not complete");
    }
    let mut changes = Vec::with_capacity(basis.len());
    for ((_, name), body) in new_view.changes.iter().zip(basis) {
        let change: ViewChange = parse(body)?;
        if Sealed::<ViewChange>::name_of(body) != *name {
            return innocent("V is not what the NEW-VIEW names");
        }
        changes.push(change);
    }
    if follows_from(&new_view, &changes) {
        return innocent("O follows from V");
    }
    Ok(())
}
