//! The versions of applications, and the digests by which owners and replicas tell two builds of one version apart.

use crate::types::Sequence;
use crate::wire;
use conclave_application::Applications;
use conclave_crypto::digest::{Digest, digest};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A version of an application as one program has it. Organizations compile their own programs, so the digest is that
/// of the source and not of the machine code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

/// One version of an application.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// The application's name.
    pub application: String,
    /// The version's number.
    pub number: u32,
}

impl Version {
    /// The versions in a program's table.
    #[must_use]
    pub fn all_in(applications: &Applications) -> Vec<Self> {
        let codes = applications.codes().iter();
        codes.map(|code| Self { application: code.name.to_owned(), number: code.version }).collect()
    }

    /// Says that the block at this height cannot be executed without this version.
    #[must_use]
    pub fn is_needed_by(&self, height: Sequence) -> String {
        format!("block {height} needs {self}, which this program lacks; use a build that has it")
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of the application {}", self.number, self.application)
    }
}
