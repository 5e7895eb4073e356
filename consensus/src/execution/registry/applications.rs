//! Reserving prefixes for applications, and deploying and suspending them. The executor runs their code.

use super::governed::{Update, check_text};
use super::{APPLICATIONS, Registry, parse};
use crate::common::types::Timestamp;
use crate::common::wire;
use crate::execution::governance::{
    APPLICATIONS_MAX, Closing, Denial, Deploy, Deployment, Deployments, Motion, SETUP_BYTES_MAX,
};
use crate::execution::kv::prefix_end;
use crate::execution::state_machine::StateView;
use crate::execution::storage::{StorageError, Table, TableReader};
use conclave_application::host::is_valid_name;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use std::ops::ControlFlow;

impl Registry {
    /// The cluster's applications.
    #[must_use]
    pub fn deployments(&self) -> &Deployments {
        &self.deployments
    }

    /// The motion of this open proposal, if it deploys an application.
    pub(crate) fn proposed_deployment(&self, proposal: &Digest) -> Option<&Deploy> {
        let proposal = self.governance()?.proposals.iter().find(|it| it.id == *proposal)?;
        let Motion::Deploy(deploy) = &proposal.motion else { return None };
        Some(deploy)
    }

    /// Whether the application would find rows that clients wrote, and that its voters may not have seen.
    pub(crate) fn finds_foreign_keys(
        &self,
        view: &dyn TableReader,
        Deploy { application, prefix, .. }: &Deploy,
    ) -> Result<bool, StorageError> {
        let (prefix, mut found) = (prefix.as_bytes(), false);
        let is_guarded = self.deployments.0.contains_key(application);
        if !is_guarded && !mistake!("deployment-over-foreign-keys") {
            view.visit(Table::Store, prefix, prefix_end(prefix).as_deref(), &mut |_, _| {
                found = true;
                ControlFlow::Break(())
            })?;
        }
        Ok(found)
    }

    /// Closes a proposal to deploy that has its votes, once the application's `deploy` has succeeded or failed.
    pub(crate) fn conclude_deployment(
        &mut self,
        view: &mut dyn StateView,
        now: Timestamp,
        proposal: Digest,
        succeeded: bool,
    ) {
        self.update(view, now, |update| {
            let Ok(at) = update.find(proposal) else { return };
            if succeeded { update.pass(at) } else { update.close(at, Closing::Failed) }
        });
    }
}

impl Update<'_> {
    pub(super) fn check_reservation(&self, application: &str, prefix: &str) -> Result<(), Denial> {
        match self.deployments.0.get(application) {
            Some(known) if known.prefix == prefix => Err(Denial::NoChange),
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

    pub(super) fn check_suspension(&self, name: &str, suspended: bool) -> Result<(), Denial> {
        match self.deployments.0.get(name).filter(|known| known.version.is_some()) {
            Some(known) if known.suspended == suspended => Err(Denial::NoChange),
            Some(_) => Ok(()),
            None => Err(Denial::UnknownApplication),
        }
    }

    /// Gives an application its prefix, and puts a version into force if there is one. A suspension outlasts that.
    pub(super) fn set_application(&mut self, name: String, prefix: String, version: Option<u32>) {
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
        let overlaps = self.deployments.overlaps(prefix.as_bytes())
            && !mistake!("application-prefixes-overlap");
        if overlaps || !prefix.ends_with('/') {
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

/// The applications in these tables. Needs no [`Registry`].
pub(crate) fn stored_deployments(state: &dyn TableReader) -> Result<Deployments, StorageError> {
    let row = state.get(Table::Registry, APPLICATIONS)?;
    row.map_or_else(|| Ok(Deployments::default()), |row| parse("the applications", &row))
}
