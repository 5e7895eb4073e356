//! Governance for the tests' ledger, without votes: any client's request may edit the roster.

use super::cluster::{Cluster, Clustered};
use super::fixture::replica_key;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::engine::Input;
use conclave_protocol::message::{BatchChange, Configure, SignedRequest};
use conclave_protocol::quorum::Faults;
use conclave_protocol::roster::{Learner, Roster};
use conclave_protocol::types::{ClientId, ReplicaId};
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind};
use conclave_protocol::{tagged, wire};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The client that sends edits.
pub const GOVERNOR: u64 = 3;

/// An operation that changes the roster.
#[derive(Serialize, Deserialize)]
pub enum Edit {
    Admit(Learner),
    Dismiss(ReplicaId),
    Revoke(ClientId),
    Pend(Configure),
}

/// Executes a request if it is an edit.
pub fn edit(roster: &mut Roster, request: &SignedRequest) {
    let body = request.operations().and_then(|it| tagged::body(tagged::GOVERNANCE, it));
    match body.and_then(|body| wire::decode(body, wire::FRAME_BYTES_MAX).ok()) {
        Some(Edit::Admit(learner)) => {
            Arc::make_mut(&mut roster.senders).insert(learner.member.key);
            roster.learners.push(learner);
        }
        Some(Edit::Dismiss(id)) => roster.learners.retain(|learner| learner.member.id != id),
        Some(Edit::Revoke(client)) => {
            Arc::make_mut(&mut roster.senders).remove(&client);
        }
        Some(Edit::Pend(configure)) => roster.pending.push(configure),
        None => {}
    }
}

/// Applies a switch or a pending change, and returns whether it took effect.
pub fn reconfigure(
    roster: &mut Roster,
    change: &BatchChange,
    faults: Faults,
    cluster: &Digest,
) -> bool {
    let before = Arc::clone(&roster.configuration);
    let takes_effect = match change {
        BatchChange::Rejoin(_) => false,
        BatchChange::Version(switch) => {
            switch.is_valid(before.version, &before.members, faults, cluster)
        }
        BatchChange::Configure(configure) => roster.pending.contains(configure),
    };
    if takes_effect {
        roster.configuration = Arc::new(before.after(change));
        roster.pending.clear();
        let voters = &roster.configuration.members;
        roster.learners.retain(|learner| !voters.contains(&learner.member));
    }
    takes_effect
}

impl<E: Clustered> Cluster<E> {
    /// This replica's consent to version 2.
    pub fn consent_of(&self, id: u16, leaves_behind: &[u16]) -> Signed<Consent> {
        let named = leaves_behind.iter().copied().map(ReplicaId).collect();
        let consent = Consent {
            replica: ReplicaId(id),
            version: ClusterVersion::GOVERNED,
            leaves_behind: LeftBehind::Named(named),
        };
        Signed::sign(consent, &replica_key(id), &self.cluster())
    }

    /// The operator of a running replica consents.
    pub fn consent(&mut self, id: u16, leaves_behind: &[u16]) {
        self.input(id, Input::Consent(self.consent_of(id, leaves_behind)));
    }

    /// The operator of a running replica consents to version 3, and leaves nobody behind.
    pub fn consent_to_3(&mut self, id: u16) {
        let consent = Consent { version: ClusterVersion::THIRD, ..self.consent_of(id, &[]).value };
        self.input(id, Input::Consent(Signed::sign(consent, &replica_key(id), &self.cluster())));
    }

    /// Hands an edit to this replica.
    pub fn edit(&mut self, id: u16, edit: &Edit) {
        self.edits += 1;
        let operations = tagged::join(tagged::GOVERNANCE, &wire::encode(edit));
        self.ask_large(id, GOVERNOR, self.edits, operations);
    }
}
