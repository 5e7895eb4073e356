//! Whether this program's applications are the builds on which the owners voted.
//!
//! Another build counts as a missing version, so the replica halts before it can compute other blocks than its peers.

use super::Executor;
use crate::state_machine::StateMachine;
use crate::storage::Storage;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::applications::{Build, Version};
use conclave_protocol::types::Sequence;

/// The builds of this program, and whether it runs them in the place of others.
#[derive(Debug, Default)]
pub(super) struct Builds {
    pub(super) own: Vec<Build>,
    pub(super) are_accepted: bool,
    /// The first version that was executed with another build than the ledger names.
    pub(super) other: Option<Version>,
}

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// The same executor, which runs its own build of a version whatever digest the ledger names. That is for the fix of
    /// code that stops the cluster, and for executing blocks again whose results are compared anyway.
    #[must_use]
    pub fn accepting_builds(mut self) -> Self {
        self.builds.are_accepted = true;
        self
    }

    /// The first version that this executor has run with another build than the ledger names.
    #[must_use]
    pub fn other_build(&self) -> Option<&Version> {
        self.builds.other.as_ref()
    }

    /// Says why this program cannot execute the block at this height, which needs this version.
    #[must_use]
    pub fn why_lacking(&self, version: &Version, height: Sequence) -> String {
        let Version { application, number } = version;
        if self.applications.find(application, *number).is_none() {
            return version.is_needed_by(height);
        }
        let own = Build::digest_among(&self.builds.own, application, *number);
        let own =
            own.map_or_else(|| "names no source".to_owned(), |it| format!("has the digest {it}"));
        format!(
            "block {height} needs {version} from the source on which the owners voted, and this program's build {own}; \
             build it from that source"
        )
    }

    /// Whether a deployment with this digest names another build than this program has.
    pub(super) fn is_other_build(
        &self,
        application: &str,
        number: u32,
        digest: Option<Digest>,
    ) -> bool {
        digest.is_some()
            && digest != Build::digest_among(&self.builds.own, application, number)
            && !mistake!("other-build-runs")
    }

    /// A version in force of which this program has another build.
    pub(super) fn other_build_in_force(&self) -> Option<Version> {
        self.registry.deployments().0.iter().find_map(|(name, deployment)| {
            let number = deployment.version?;
            let is_other = self.is_other_build(name, number, self.registry.digest_in_force(name));
            is_other.then(|| Version { application: name.clone(), number })
        })
    }

    /// Remembers a version that is executed with another build.
    pub(super) fn note_other_build(&mut self, version: Option<Version>) {
        if self.builds.are_accepted && self.builds.other.is_none() {
            self.builds.other = version;
        }
    }
}
