//! `samples-NAME.json`: what a client's home remembers of an application's inputs.
//!
//! The samples show which fields are secret, and the file saves the next process a read. It has no secrets itself.

use crate::bounded;
use crate::error::ConfigError;
use crate::files::replace_file;
use crate::parse::document::FILE_BYTES_MAX;
use conclave_crypto::Digest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct SamplesFile {
    /// The cluster.
    pub cluster: Digest,
    /// The version that was in force when the read began. The samples are its own, or those of a later one.
    pub version: u32,
    /// That version's digest, if the replicas announced one.
    pub digest: Option<Digest>,
    /// The samples of calls.
    pub calls: Vec<String>,
    /// The samples of queries.
    pub queries: Vec<String>,
    /// The digests of further shapes of inputs that the application's parser has accepted.
    pub shapes: BTreeSet<Digest>,
    /// The names of variants and fields that the parser has listed in its errors.
    pub names: BTreeSet<String>,
}

impl SamplesFile {
    /// Reads the file of an application with a valid name; `None` if it is missing, damaged or another cluster's.
    #[must_use]
    pub fn load(directory: &Path, cluster: Digest, application: &str) -> Option<Self> {
        let bytes = bounded::read_file(path(directory, application), FILE_BYTES_MAX).ok()?;
        serde_json::from_slice(&bytes).ok().filter(|file: &Self| file.cluster == cluster)
    }

    /// Writes that file, whole or not at all.
    ///
    /// # Errors
    /// When it cannot be written.
    ///
    /// # Panics
    /// Never: all of it can be written as JSON.
    pub fn store(&self, directory: &Path, application: &str) -> Result<(), ConfigError> {
        let text = serde_json::to_string_pretty(self).expect("strings, numbers and lists");
        replace_file(&path(directory, application), &(text + "\n"))
    }
}

fn path(directory: &Path, application: &str) -> PathBuf {
    directory.join(format!("samples-{application}.json"))
}
