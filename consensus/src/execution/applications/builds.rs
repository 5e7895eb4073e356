//! The digests by which owners and replicas tell two builds of one version apart.

use super::Version;
use crate::common::wire;
use conclave_application::Applications;
use conclave_crypto::digest::{Digest, digest};
use serde::{Deserialize, Serialize};

/// A version of an application as one program has it. Organizations compile their own programs, so the digest is that
/// of the source and not of the machine code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Build {
    /// The application and its version.
    pub version: Version,
    /// The digest of its [`SOURCE`](conclave_application::Application::SOURCE).
    pub digest: Digest,
}

impl Build {
    /// The builds of those versions in a program's table that name their source.
    #[must_use]
    pub fn all_in(applications: &Applications) -> Vec<Self> {
        let named = applications.codes().iter().filter(|code| !code.source.is_empty());
        named
            .map(|code| Self {
                version: Version { application: code.name.to_owned(), number: code.version },
                digest: digest("application-source", &[&wire::encode(code.source)]),
            })
            .collect()
    }

    /// The digest that these builds have for a version.
    #[must_use]
    pub fn digest_among(builds: &[Self], application: &str, number: u32) -> Option<Digest> {
        let is_wanted = |it: &Version| it.application == application && it.number == number;
        builds.iter().find(|build| is_wanted(&build.version)).map(|build| build.digest)
    }
}
