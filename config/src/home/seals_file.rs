//! `seals.json`: what a client's home remembers of the sealed prefixes.
//!
//! The list saves the next process a read. The trusted seals let it notice that recipients were swapped, or that a restore has
//! brought back one that was removed. The file has no secrets.

use super::recipient_file;
use crate::bounded;
use crate::error::ConfigError;
use crate::files::replace_file;
use conclave_crypto::{Digest, Signed};
use conclave_protocol::governance::seals::{Recipient, Seal, Seals};
use conclave_protocol::join::Join;
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::types::ClientId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

/// The name of the file in a client's home.
pub const FILE_NAME: &str = "seals.json";

/// A home that knows the most seals of a cluster, and has removed thirty organizations from each, has about 20 MiB.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SealsFile {
    /// The cluster.
    cluster: Digest,
    /// The list that was last read.
    pub list: Seals,
    /// The newest trusted state of each prefix.
    pub trusted: BTreeMap<String, Seal>,
    /// In an owner's home, the highest number of an encryption key that it has handed out.
    pub key_number: u32,
    /// The state of each prefix that the home or its owner has last signed or accepted.
    #[serde(default)]
    pub accepted: BTreeMap<String, Seal>,
    /// The client's role and prefix, as they were last read.
    #[serde(default)]
    pub client: Option<ClientEntry>,
    /// In an owner's home, the text of each partner's newest recipient file.
    #[serde(default)]
    recipient_files: BTreeMap<String, String>,
    /// In an owner's home, the number of the last key that it has tried to publish.
    #[serde(default)]
    pub published_number: u32,
    /// In an owner's home, the organizations that it has removed from each prefix, so that a restore cannot readmit them unnoticed.
    #[serde(default)]
    pub removed: BTreeMap<String, BTreeSet<String>>,
    /// In a founding owner's home, the owners that the join files name for each organization.
    #[serde(default)]
    pub founders: BTreeMap<String, BTreeSet<ClientId>>,
}

impl SealsFile {
    /// Reads the file in a directory. It is empty if there is none, or if it is another cluster's, as after a recovery.
    ///
    /// # Errors
    /// When the file cannot be read, or is damaged.
    pub fn load(directory: &Path, cluster: Digest) -> Result<Self, ConfigError> {
        let (path, empty) = (directory.join(FILE_NAME), Self { cluster, ..Self::default() });
        let bytes = match bounded::read_file(&path, FILE_BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) =>
            {
                return Ok(empty);
            }
            Err(source) => return Err(ConfigError::Read { path, source }),
        };
        let json = &crate::text::decode(&bytes).map_or(bytes, String::into_bytes);
        match serde_json::from_slice::<Self>(json) {
            Ok(file) if file.cluster == cluster => Ok(file),
            Ok(_) => Ok(empty),
            Err(error) => Err(ConfigError::Invalid {
                path,
                line: Some(error.line()),
                message: "this file is damaged; remove it, and have your owner run `conclave sealed key --out` for this home"
                    .to_owned(),
            }),
        }
    }

    /// Changes the file in a directory, whole or not at all, while no other process does. Writes nothing if nothing changes.
    ///
    /// # Errors
    /// As [`Self::load`], and when the file cannot be written.
    ///
    /// # Panics
    /// Never: all of it can be written as JSON.
    pub fn update(
        directory: &Path,
        cluster: Digest,
        change: impl FnOnce(&mut Self),
    ) -> Result<(), ConfigError> {
        // Some network file systems lock no directories.
        let _lock = fs::File::open(directory).inspect(|directory| drop(directory.lock()));
        let before = Self::load(directory, cluster)?;
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(());
        }
        let text = serde_json::to_string_pretty(&after).expect("strings, numbers and lists");
        replace_file(&directory.join(FILE_NAME), &(text + "\n"))
    }

    /// Makes the home in a directory trust the encryption keys that these owners publish.
    ///
    /// # Errors
    /// As [`Self::update`].
    pub fn keep_founders<'a>(
        directory: &Path,
        cluster: Digest,
        owners: impl IntoIterator<Item = &'a Join>,
    ) -> Result<(), ConfigError> {
        Self::update(directory, cluster, |file| {
            file.founders.clear();
            for Join { organization, key, .. } in owners {
                file.founders.entry(organization.clone()).or_default().insert(*key);
            }
        })
    }

    /// Trusts this seal in place of all that overlap it, because the user has signed or confirmed it.
    pub fn accept(&mut self, seal: &Seal) {
        self.inherit(seal, Some(seal));
    }

    /// Trusts this seal in place of all that overlap it, as an owner does who has last `accepted` that state of it.
    pub fn inherit(&mut self, seal: &Seal, accepted: Option<&Seal>) {
        self.trusted.retain(|_, known| !known.overlaps(seal.prefix.as_bytes()));
        self.trusted.insert(seal.prefix.clone(), seal.clone());
        self.accepted.extend(accepted.map(|it| (it.prefix.clone(), it.clone())));
        self.accepted.retain(|prefix, _| self.trusted.contains_key(prefix));
    }

    /// The newest recipient file of this organization that the home has used.
    #[must_use]
    pub fn recipient(&self, organization: &str) -> Option<Signed<Recipient>> {
        recipient_file::parse(
            Path::new(FILE_NAME),
            self.recipient_files.get(organization)?,
            &self.cluster,
        )
        .ok()
    }

    /// Keeps a recipient file, unless the home has a later one of that organization.
    pub fn keep_recipient(&mut self, signed: &Signed<Recipient>) {
        let Recipient { organization, number, .. } = &signed.value;
        if self.recipient(organization).is_none_or(|known| known.value.number <= *number) {
            self.recipient_files
                .insert(organization.clone(), recipient_file::text(signed, &self.cluster));
        }
    }

    /// Trusts this seal, unless another process has seen a later generation or another signer.
    pub fn advance(&mut self, seal: &Seal) {
        let known = self.trusted.entry(seal.prefix.clone()).or_insert_with(|| seal.clone());
        if known.signer == seal.signer && known.generation < seal.generation {
            known.clone_from(seal);
        }
    }
}
