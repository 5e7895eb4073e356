//! `consent.toml`: an operator's consent that the cluster switches to a version.
//!
//! ```toml
//! version = 2
//! leave_behind = "3"      # ids separated by commas, "" for nobody, or "anybody"
//! ```
//!
//! The running node signs the consent and sends it to its peers, so it cannot be taken back.

use crate::error::ConfigError;
use crate::files::write_file;
use crate::parse::document::{self, Section, SourceFile, shown};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::{ClusterVersion, Consent, LeftBehind};
use std::collections::BTreeSet;
use std::path::Path;

/// The name of the file in a node's home.
pub const FILE_NAME: &str = "consent.toml";

const ANYBODY: &str = "anybody";

/// The content of a consent file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsentFile {
    /// The highest version to which the cluster may switch.
    pub version: ClusterVersion,
    /// The replicas without whose consent it may switch.
    pub leaves_behind: LeftBehind,
}

impl ConsentFile {
    /// A founder's consent. It waits for nobody, so that a new cluster is whole as soon as a quorum of its founders runs.
    #[must_use]
    pub fn of_founder(version: ClusterVersion) -> Self {
        Self { version, leaves_behind: LeftBehind::Anybody }
    }

    /// The consent of any other new home. Its cluster may have an earlier version, and only an operator leaves others behind.
    #[must_use]
    pub fn waiting_for_all(version: ClusterVersion) -> Self {
        Self { version, leaves_behind: LeftBehind::Named(Vec::new()) }
    }

    /// Reads the consent of a home; `None` if its operator has given none.
    ///
    /// # Errors
    /// When the file cannot be read or its content is invalid.
    pub fn of_home(home: impl AsRef<Path>) -> Result<Option<Self>, ConfigError> {
        let path = home.as_ref().join(FILE_NAME);
        if !path.exists() {
            return Ok(None);
        }
        let text = document::read(&path)?;
        let source = SourceFile::new(&path, &text);
        let table = source.parse()?;
        let file = Section::root(source, &table, &["version", "leave_behind"])?;
        let version = file.integer("version", 2..=u64::from(u32::MAX))?;
        let version = ClusterVersion(u32::try_from(version).unwrap_or(u32::MAX));
        Ok(Some(Self { version, leaves_behind: left_behind(&file)? }))
    }

    /// Adds this consent to the one that a home has, and returns what the home consents to now. A consent is final, so
    /// the version never falls, and a replica that may be left behind at a version stays so.
    ///
    /// # Errors
    /// When this release cannot switch to the version, or the file cannot be read or written.
    pub fn give(self, home: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let (version, newest) = (self.version, ClusterVersion::NEWEST);
        if version <= ClusterVersion::FIRST || version > newest {
            return Err(ConfigError::Option(format!(
                "this release cannot switch a cluster to version {version}; clusters begin at 1, and its newest is {newest}"
            )));
        }
        let given = match Self::of_home(&home)? {
            Some(known) if known.version > version => known,
            Some(known) if known.version == version => {
                Self { version, leaves_behind: union(known.leaves_behind, self.leaves_behind) }
            }
            Some(_) | None => self,
        };
        write_file(&home.as_ref().join(FILE_NAME), &given.text())?;
        Ok(given)
    }

    /// The statement that this replica signs.
    #[must_use]
    pub fn consent(&self, replica: ReplicaId) -> Consent {
        Consent { replica, version: self.version, leaves_behind: self.leaves_behind.clone() }
    }

    fn text(&self) -> String {
        let left = match &self.leaves_behind {
            LeftBehind::Anybody => ANYBODY.to_owned(),
            LeftBehind::Named(ids) => {
                ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
            }
        };
        format!(
            "# The operator's consent, which is final: the node signs it and sends it to the other replicas.\n\n\
             # The highest version to which the cluster may switch.\n\
             version = {}\n\
             # The replicas without whose consent it may switch: ids separated by commas, or \"{ANYBODY}\".\n\
             leave_behind = \"{left}\"\n",
            self.version
        )
    }
}

fn left_behind(file: &Section<'_>) -> Result<LeftBehind, ConfigError> {
    let expected = "ids separated by commas, or \"anybody\", in quotes";
    let text = file.optional_string("leave_behind", expected)?.unwrap_or("");
    if text == ANYBODY {
        return Ok(LeftBehind::Anybody);
    }
    let ids = text.split_terminator(',').map(|id| id.trim().parse().map(ReplicaId));
    let ids: BTreeSet<ReplicaId> = ids.collect::<Result<_, _>>().map_err(|_| {
        let message = format!("`leave_behind` is {}; expected {expected}", shown(text));
        file.error_at("leave_behind", message)
    })?;
    Ok(LeftBehind::Named(ids.into_iter().collect()))
}

fn union(a: LeftBehind, b: LeftBehind) -> LeftBehind {
    let (LeftBehind::Named(a), LeftBehind::Named(b)) = (a, b) else { return LeftBehind::Anybody };
    LeftBehind::Named(a.into_iter().chain(b).collect::<BTreeSet<_>>().into_iter().collect())
}
