//! Metrics of the cluster's version, its replicas and the decisions that wait for owners.

use super::gauge;
use conclave_ledger::registry;
use conclave_protocol::governance::Governance;
use conclave_protocol::roster::{LearnerStage, Roster};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The metrics that follow from the ledger's registry.
#[derive(Default)]
pub(crate) struct GovernanceMetrics {
    version: Gauge,
    /// The highest version to which this replica's operator has consented.
    pub(crate) consented: Gauge,
    epoch: Gauge,
    voters: Gauge,
    learners: Gauge,
    observers: Gauge,
    proposals: Gauge,
    changes: Gauge,
    owners: Gauge,
    owner_notices: Gauge,
}

impl GovernanceMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        for (name, help, gauge) in [
            ("cluster_version", "Version of the cluster", &self.version),
            (
                "consented_version",
                "Highest version to which this replica consents",
                &self.consented,
            ),
            ("epoch", "Epoch in force in the ledger", &self.epoch),
            ("voters", "Replicas that vote", &self.voters),
            ("learners", "Admitted replicas that do not vote yet", &self.learners),
            ("observers", "Replicas that never vote", &self.observers),
            ("open_proposals", "Proposals that wait for votes", &self.proposals),
            ("pending_changes", "Decided changes that wait to be ordered", &self.changes),
            ("owned_replicas", "Replicas that have an owner", &self.owners),
            ("owner_notices", "Notices of a new owner that wait", &self.owner_notices),
        ] {
            conclave.register(name, help, gauge.clone());
        }
    }

    /// Takes over a roster, and the state of governance if the cluster has switched.
    pub(crate) fn show(&self, roster: &Roster, registry: &registry::Registry) {
        let set = |metric: &Gauge, count: usize| metric.set(gauge(count as u64));
        let observers =
            roster.learners.iter().filter(|it| it.stage == LearnerStage::Observing).count();
        self.version.set(i64::from(roster.configuration.version.0));
        self.epoch.set(gauge(roster.epoch.0));
        set(&self.voters, roster.configuration.members.len());
        set(&self.learners, roster.learners.len() - observers);
        set(&self.observers, observers);
        let none = Governance::default();
        let Governance { proposals, pending, ownerships, .. } =
            registry.governance().unwrap_or(&none);
        set(&self.proposals, proposals.len() + registry.extended_proposals().open.len());
        set(&self.changes, pending.len());
        set(&self.owners, ownerships.values().filter(|it| it.owner.is_some()).count());
        set(&self.owner_notices, ownerships.values().filter(|it| it.waiting.is_some()).count());
    }
}
