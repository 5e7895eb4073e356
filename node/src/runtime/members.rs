//! The ledger's newest roster, for the threads that do not own the ledger.

use conclave_protocol::quorum::Faults;
use conclave_protocol::roster::{LearnerStage, Roster};
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::version::Consent;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The participants of the cluster as far as this replica knows them; shared by reference.
pub(crate) struct Members {
    replica: ReplicaId,
    faults: Faults,
    roster: RwLock<Arc<Roster>>,
    /// The organizations of all replicas that this run has heard of, former ones included.
    organizations: Mutex<BTreeMap<ReplicaId, String>>,
    /// The consents that the engine has heard of, as of the last tick.
    pub(crate) consents: Mutex<Vec<Consent>>,
    /// The height of the block that switched the cluster to version 3.
    pub(crate) version_3_height: Mutex<Option<Sequence>>,
}

impl Members {
    pub(crate) fn new(
        replica: ReplicaId,
        faults: Faults,
        roster: Arc<Roster>,
        organizations: BTreeMap<ReplicaId, String>,
    ) -> Self {
        let (roster, organizations) = (RwLock::new(roster), Mutex::new(organizations));
        let (consents, version_3_height) = Default::default();
        Self { replica, faults, roster, organizations, consents, version_3_height }
    }

    pub(crate) fn roster(&self) -> Arc<Roster> {
        self.roster.read().clone()
    }

    pub(crate) fn set_roster(&self, roster: Arc<Roster>) {
        let named = roster.replicas().into_iter().map(|member| (member.id, member.organization));
        self.organizations.lock().extend(named);
        *self.roster.write() = roster;
    }

    /// The organization that runs or ran a replica.
    pub(crate) fn organization(&self, replica: ReplicaId) -> Option<String> {
        self.organizations.lock().get(&replica).cloned()
    }

    /// The number of voters.
    pub(crate) fn voters(&self) -> usize {
        self.roster.read().configuration.members.len()
    }

    /// The size of a quorum.
    pub(crate) fn quorum(&self) -> usize {
        self.faults.of(self.voters()).quorum()
    }

    pub(crate) fn is_large_and_byzantine(&self) -> bool {
        self.faults.replicas_may_lie() && self.faults.of(self.voters()).is_large()
    }

    pub(crate) fn is_voter(&self, replica: ReplicaId) -> bool {
        let roster = self.roster.read();
        roster.configuration.members.binary_search_by_key(&replica, |member| member.id).is_ok()
    }

    /// Whether this replica is a voter.
    pub(crate) fn has_vote(&self) -> bool {
        self.is_voter(self.replica)
    }

    /// The stage of this replica, if it is a learner or an observer.
    pub(crate) fn stage(&self) -> Option<LearnerStage> {
        self.roster.read().learner(self.replica).map(|learner| learner.stage)
    }

    /// Whether this replica is neither a voter, nor a learner or an observer.
    pub(crate) fn is_outsider(&self) -> bool {
        self.stage().is_none() && !self.is_voter(self.replica)
    }

    /// Why this replica has no vote, unless it is a voter or an observer.
    pub(crate) fn why_no_vote(&self) -> Option<&'static str> {
        match self.stage() {
            Some(LearnerStage::Observing) => None,
            Some(LearnerStage::CatchingUp) => Some("this replica is a learner and is catching up"),
            Some(LearnerStage::Ready) => {
                Some("this replica is a learner and waits for its promotion")
            }
            None if self.is_voter(self.replica) => None,
            None => Some(
                "this replica is not a member as far as its ledger knows: it waits to be admitted, is catching up, or \
                 is leaving; see `conclave proposals`",
            ),
        }
    }
}
