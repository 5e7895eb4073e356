//! The state of governance after the highest block that any sound replica executed.
//!
//! The simulated operators read it here. Real ones ask f+1 replicas, as the simulated clients do for the store.

use conclave_crypto::digest::Digest;
use conclave_ledger::executor::{Executed, Executor};
use conclave_ledger::state_machine::StateMachine;
use conclave_ledger::storage::Storage;
use conclave_protocol::governance::Governance;
use conclave_protocol::governance::seals::Seals;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::roster::Roster;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::{tagged, wire};
use std::collections::BTreeMap;

/// The newest roster and state of governance, and the outcomes that operators wait for.
pub struct Chronicle {
    height: Sequence,
    /// When the ledger last grew, microseconds.
    pub grew_at: u64,
    /// The participants.
    pub roster: Roster,
    /// Owners, proposals and pending changes; empty before the switch.
    pub governance: Governance,
    /// The highest view-change timeout that was ever in force, milliseconds.
    pub longest_timeout_ms: u64,
    /// The fewest voters that any epoch had.
    pub fewest_voters: usize,
    /// The block that switched the cluster to version 3 or beyond.
    pub version_3_height: Option<Sequence>,
    /// Each list of seals that the ledger has had, from the empty one on.
    pub seal_lists: Vec<Seals>,
    /// The requests that operators wait for, with their outcomes once they are executed.
    awaited: BTreeMap<Digest, Option<Outcome>>,
}

impl Chronicle {
    /// The state before the first block.
    #[must_use]
    pub fn new(genesis: &Genesis) -> Self {
        Self {
            height: Sequence(0),
            grew_at: 0,
            roster: Roster::of_genesis(genesis),
            governance: Governance::default(),
            longest_timeout_ms: genesis.limits.view_change_timeout_ms,
            fewest_voters: genesis.membership.members.len(),
            version_3_height: None,
            seal_lists: vec![Seals::default()],
            awaited: BTreeMap::new(),
        }
    }

    /// The highest block that it has taken in.
    pub(crate) fn height(&self) -> Sequence {
        self.height
    }

    /// Takes in a block that this executor has executed. Returns whether it is new and may have changed the
    /// state of governance.
    pub(crate) fn follow<S: Storage, M: StateMachine>(
        &mut self,
        executor: &Executor<S, M>,
        block: &Executed,
        now: u64,
    ) -> bool {
        if block.header.height <= self.height {
            return false;
        }
        (self.height, self.grew_at) = (block.header.height, now);
        for result in &block.results {
            if let Some(outcome @ None) = self.awaited.get_mut(&result.request) {
                *outcome = wire::decode(&result.outcome, wire::FRAME_BYTES_MAX).ok();
            }
        }
        let mut operations = block.batch.requests.iter().filter_map(|it| it.operations());
        if block.batch.change.is_none() && !operations.any(|it| tagged::split(it).is_some()) {
            return false;
        }
        self.roster = executor.roster();
        if self.roster.configuration.has(ClusterVersion::THIRD) {
            self.version_3_height.get_or_insert(self.height);
        }
        self.governance = executor.registry().governance().cloned().unwrap_or_default();
        if executor.registry().seals() != self.seals() {
            self.seal_lists.push(executor.registry().seals().clone());
        }
        let timeout_ms = self.roster.configuration.limits.view_change_timeout_ms;
        self.longest_timeout_ms = self.longest_timeout_ms.max(timeout_ms);
        self.fewest_voters = self.fewest_voters.min(self.voters().len());
        true
    }

    /// Keeps the outcome of this request when it is executed.
    pub(crate) fn expect(&mut self, request: Digest) {
        self.awaited.insert(request, None);
    }

    /// Takes the outcome of an expected request, if it was executed.
    pub(crate) fn outcome(&mut self, request: &Digest) -> Option<Outcome> {
        self.awaited.get_mut(request)?.take()
    }

    /// Whether the cluster has switched to a version with governance.
    #[must_use]
    pub fn is_governed(&self) -> bool {
        self.roster.configuration.is_governed()
    }

    /// Whether the cluster has made its last switch.
    #[must_use]
    pub(crate) fn has_newest_version(&self) -> bool {
        self.roster.configuration.has(ClusterVersion::NEWEST)
    }

    /// The present list of seals.
    #[must_use]
    pub fn seals(&self) -> &Seals {
        self.seal_lists.last().expect("it begins with the empty one")
    }

    /// The voters.
    #[must_use]
    pub fn voters(&self) -> &[Member] {
        &self.roster.configuration.members
    }

    /// Whether this replica votes.
    #[must_use]
    pub fn is_voter(&self, id: u16) -> bool {
        self.voters().iter().any(|voter| voter.id.0 == id)
    }

    /// The entry of a voter, learner or observer.
    #[must_use]
    pub fn replica(&self, id: u16) -> Option<&Member> {
        let learner = || self.roster.learner(ReplicaId(id)).map(|it| &it.member);
        self.voters().iter().find(|voter| voter.id.0 == id).or_else(learner)
    }

    /// Whether this replica was removed.
    #[must_use]
    pub fn is_former(&self, id: u16) -> bool {
        self.governance.former_ids.contains(&ReplicaId(id))
    }
}
