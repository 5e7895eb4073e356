//! The checks of an independent replica, which holds only what it has computed from signed requests.
//!
//! Other replicas rely on a quorum in three places: for the signatures in a decided batch, for a state that they fetch, and
//! for the state that replaces theirs after a difference. An independent replica does none of that, so it cannot repair itself.

use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_engines::request_verifier::RequestVerifier;
use conclave_protocol::decision::Committed;
use conclave_protocol::message::CheckpointCertificate;
use std::sync::Arc;

/// Checks the clients' signatures for an independent replica.
pub(super) struct Independence {
    /// The engine's, so that no signature is checked twice.
    pub(super) verifier: Arc<RequestVerifier>,
    pub(super) cluster: Digest,
}

impl Independence {
    /// The reason to halt at this batch, if one of its requests is forged.
    pub(super) fn forgery_in(
        &self,
        Committed { sequence, batch, .. }: &Committed,
    ) -> Option<String> {
        if mistake!("independent-trusts-signatures")
            || self.verifier.verify_all(&batch.requests, &self.cluster)
        {
            return None;
        }
        reached!("an independent replica refuses a forged request");
        Some(format!(
            "more than f replicas are proven faulty: a quorum decided block {sequence} with a request that its client did \
             not sign; this independent replica has not executed it"
        ))
    }
}

/// The reason to halt at a stable checkpoint that differs from the ledger's.
pub(super) fn difference(certificate: &CheckpointCertificate) -> String {
    let signers = Vec::from_iter(certificate.signatures.iter().map(|(id, _)| id.to_string()));
    format!(
        "replicas {} have signed another ledger up to block {}; this independent replica keeps its own: either \
         more than f replicas are faulty, or this ledger is damaged or was made by another build (see \"An independent \
         replica halts\" in docs/operate/incidents.md)",
        signers.join(", "),
        certificate.checkpoint.height
    )
}

/// The reason to halt with a ledger that was set aside before the replica became independent.
pub(super) const AWAITS_STATE: &str = "this ledger was already set aside for a quorum's state, which an independent \
    replica does not fetch; restore its own snapshot, or start it once with CONCLAVE_NODE_INDEPENDENT=false";
