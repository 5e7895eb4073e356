//! Reserving prefixes for applications, and deploying and suspending them. The executor runs their code.

use super::governed::{Update, check_text};
use super::{APPLICATIONS, Registry, parse};
use crate::state_machine::StateView;
use crate::storage::TableReader;
use conclave_application::host::is_valid_name;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::applications::{Deploy, DeployRun, Deployment, Deployments, Failure};
use conclave_protocol::governance::event_prefixes::ClosedPrefixes;
use conclave_protocol::governance::{
    APPLICATIONS_MAX, Closing, Denial, EventPrefixes, InForce, Motion, SETUP_BYTES_MAX, in_force,
};
use conclave_protocol::kv::prefix_end;
use conclave_protocol::registry_keys::deployed_key;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{RequestPosition, Sequence, Timestamp};
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

impl Registry {
    /// The cluster's applications.
    #[must_use]
    pub fn deployments(&self) -> &Deployments {
        &self.deployments
    }

    /// Their versions, and the expulsions.
    #[must_use]
    pub fn in_force(&self) -> InForce {
        let versions =
            self.deployments.0.iter().filter_map(|(name, it)| Some((name.clone(), it.version?)));
        let digests = self.runs.iter().filter_map(|(name, runs)| {
            Some((name.clone(), runs.iter().rfind(|it| it.succeeded)?.digest?))
        });
        InForce {
            versions: versions.collect(),
            digests: digests.collect(),
            expelled: self.governance().map(|it| it.former_names.clone()).unwrap_or_default(),
        }
    }

    /// The [order](InForce::order) of that value. It is cheap enough to compute for every block.
    pub fn in_force_order(&self) -> u64 {
        let versions = self.deployments.0.values().filter_map(|it| it.version);
        in_force::order(versions, self.governance().map_or(0, |it| it.former_names.len()))
    }

    /// The prefixes of their events.
    #[must_use]
    pub fn event_prefixes(&self) -> &EventPrefixes {
        &self.event_prefixes
    }

    pub(crate) fn closed_prefixes(&self) -> ClosedPrefixes<'_> {
        ClosedPrefixes(&self.deployments, &self.event_prefixes)
    }

    /// Each run of this application's `deploy` since the switch to version 3, the oldest first.
    #[must_use]
    pub fn deploy_runs(&self, application: &str) -> &[DeployRun] {
        self.runs.get(application).map_or(&[], Vec::as_slice)
    }

    /// The digest of the source of this application's version in force, if that is native and its motion named one.
    pub(crate) fn digest_in_force(&self, application: &str) -> Option<Digest> {
        self.deploy_runs(application)
            .iter()
            .rfind(|run| {
                run.succeeded && !(run.is_module && mistake!("native-digest-outlives-module"))
            })
            .filter(|run| !run.is_module)?
            .digest
    }

    /// Records the versions that are in force at the switch to version 3. They get no digest, since the replicas' builds
    /// may differ.
    pub(crate) fn record_versions_in_force(&mut self, view: &mut dyn StateView, height: Sequence) {
        let position = RequestPosition { height, index: 0 };
        for (name, deployment) in &self.deployments.0 {
            let Some(version) = deployment.version else { continue };
            let run = DeployRun {
                version,
                digest: None,
                position,
                succeeded: true,
                is_module: false,
                approved_by: Vec::new(),
                reason: String::new(),
            };
            record_run(&mut self.runs, view, name, run);
        }
    }

    /// The deployment that this open proposal asks for, and its digest.
    pub(crate) fn proposed_deployment(
        &self,
        proposal: &Digest,
    ) -> Option<(&Deploy, Option<Digest>)> {
        let proposal = self.governance()?.proposals.iter().find(|it| it.id == *proposal)?;
        proposal.motion.deployment()
    }

    /// Whether the application would find rows that clients wrote, and that its voters may not have seen.
    pub(crate) fn finds_foreign_keys(
        &self,
        view: &dyn TableReader,
        Deploy { application, prefix, .. }: &Deploy,
    ) -> Result<bool, StorageError> {
        let is_guarded = self.deployments.0.contains_key(application);
        Ok(!is_guarded
            && !mistake!("deployment-over-foreign-keys")
            && has_keys(view, prefix.as_bytes())?)
    }

    /// Closes a proposal to deploy that has its votes, once the application's `deploy` has succeeded or failed. `ran`
    /// is the position of the last vote, unless the deployment failed before any code ran.
    pub(crate) fn conclude_deployment(
        &mut self,
        view: &mut dyn StateView,
        now: Timestamp,
        proposal: Digest,
        (ran, failure): (Option<RequestPosition>, Option<&Failure>),
    ) {
        let succeeded = failure.is_none();
        self.update(view, now, |update| {
            let Ok(at) = update.find::<Motion>(proposal) else { return };
            if let Some(position) = ran.filter(|_| update.configuration.rules().records_deploy_runs)
                && let Some((deploy, digest)) = update.state.proposals[at].motion.deployment()
            {
                let (proposal, voters) =
                    (&update.state.proposals[at], update.configuration.members.iter());
                let approvers = voters.filter(|voter| update.state.has_voted(proposal, voter.id));
                let run = DeployRun {
                    version: deploy.version,
                    digest,
                    position,
                    succeeded,
                    is_module: proposal.motion.module().is_some(),
                    approved_by: approvers.map(|voter| voter.organization.clone()).collect(),
                    reason: failure.map(ToString::to_string).unwrap_or_default(),
                };
                record_run(update.runs, update.view, &deploy.application, run);
            }
            if succeeded { update.pass(at) } else { update.close::<Motion>(at, Closing::Failed) }
        });
    }
}

impl Update<'_> {
    pub(super) fn check_reservation(&self, application: &str, prefix: &str) -> Result<(), Denial> {
        match self.deployments.0.get(application) {
            Some(known) if known.prefix == prefix => {
                let closes_events = self.configuration.rules().reserves_event_prefixes
                    && !self.event_prefixes.0.contains_key(application);
                if closes_events { Ok(()) } else { Err(Denial::NoChange) }
            }
            Some(known) => Err(Denial::OtherPrefix(known.prefix.clone())),
            None => self.check_new_application(application, prefix),
        }
    }

    pub(super) fn check_deployment(&self, deploy: &Deploy) -> Result<(), Denial> {
        let Deploy { application, version, prefix, setup, without } = deploy;
        if setup.len() > SETUP_BYTES_MAX {
            return Err(Denial::SetupTooLarge);
        }
        for (index, replica) in without.iter().enumerate() {
            if !self.is_voter(*replica) {
                return Err(Denial::NotVoter(*replica));
            }
            if without[..index].contains(replica) {
                return Err(Denial::Malformed);
            }
        }
        match self.deployments.0.get(application) {
            Some(known) if known.prefix != *prefix => {
                Err(Denial::OtherPrefix(known.prefix.clone()))
            }
            Some(Deployment { version: Some(present), .. }) if version <= present => {
                Err(Denial::VersionInForce(*present))
            }
            Some(_) => Ok(()),
            None => self.check_new_application(application, prefix),
        }
    }

    pub(super) fn check_build(
        &self,
        deploy: &Deploy,
        digest: Option<Digest>,
    ) -> Result<(), Denial> {
        self.check_deployment(deploy)?;
        let Deploy { application, version, .. } = deploy;
        // An audit has one build of each version, with which it also executes the deployments that failed.
        let mut runs = self.runs.get(application).into_iter().flatten();
        if runs.any(|run| run.version == *version && !run.is_module && run.digest != digest)
            && !mistake!("failed-version-returns")
        {
            return Err(Denial::VersionRan(*version));
        }
        Ok(())
    }

    pub(super) fn check_suspension(&self, name: &str, suspended: bool) -> Result<(), Denial> {
        match self.deployments.0.get(name).filter(|known| known.version.is_some()) {
            Some(known) if known.suspended == suspended => Err(Denial::NoChange),
            Some(_) => Ok(()),
            None => Err(Denial::UnknownApplication),
        }
    }

    /// Gives an application its prefix, and puts a version into force if there is one. A suspension outlasts that.
    pub(super) fn set_application(&mut self, name: String, prefix: String, version: Option<u32>) {
        self.void_configurations(&name);
        let new = Deployment { prefix, version, suspended: false };
        self.deployments.0.entry(name).or_insert(new).version = version;
        self.store_deployments();
    }

    pub(super) fn suspend(&mut self, name: &str, suspended: bool) {
        if let Some(deployment) = self.deployments.0.get_mut(name) {
            deployment.suspended = suspended;
        }
        self.store_deployments();
    }

    fn check_new_application(&self, name: &str, prefix: &str) -> Result<(), Denial> {
        if !is_valid_name(name) {
            return Err(Denial::ApplicationName);
        }
        check_text(prefix)?;
        let overlaps = ClosedPrefixes(self.deployments, self.event_prefixes)
            .overlaps(prefix.as_bytes())
            && !mistake!("application-prefixes-overlap");
        let is_sealed = self.seals.overlapping(prefix.as_bytes()).is_some();
        if overlaps || is_sealed || !prefix.ends_with('/') {
            return Err(Denial::ApplicationPrefix);
        }
        if self.deployments.0.len() >= APPLICATIONS_MAX {
            return Err(Denial::TooManyApplications);
        }
        Ok(())
    }

    fn store_deployments(&mut self) {
        let row = wire::encode(&*self.deployments);
        self.view.set(Table::Registry, APPLICATIONS.to_vec(), Some(row));
    }
}

/// Whether the store has a key with this prefix.
pub(super) fn has_keys(view: &dyn TableReader, prefix: &[u8]) -> Result<bool, StorageError> {
    let mut found = false;
    view.visit(Table::Store, prefix, prefix_end(prefix).as_deref(), &mut |_, _| {
        found = true;
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// Adds a run to its application's list, which therefore grows only with the votes of a quorum.
fn record_run(
    runs: &mut BTreeMap<String, Vec<DeployRun>>,
    view: &mut dyn StateView,
    application: &str,
    run: DeployRun,
) {
    let runs = runs.entry(application.to_owned()).or_default();
    runs.push(run);
    view.set(Table::Registry, deployed_key(application), Some(wire::encode(runs)));
}

/// The applications in these tables. Needs no [`Registry`].
pub(crate) fn stored_deployments(state: &dyn TableReader) -> Result<Deployments, StorageError> {
    let row = state.get(Table::Registry, APPLICATIONS)?;
    row.map_or_else(|| Ok(Deployments::default()), |row| parse("the applications", &row))
}
