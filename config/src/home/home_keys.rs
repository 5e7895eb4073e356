//! All key files of a client's or owner's home, which have one passphrase or none.

use super::client_config::{self, ClientConfig};
use super::encryption_keys;
use crate::client_key::{self, KeyAccess, Passphrase};
use crate::error::ConfigError;
use conclave_crypto::SecretKey;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The paths of a home's key files.
#[derive(Debug)]
#[non_exhaustive]
pub struct HomeKeys {
    /// The key with which the home signs.
    pub key: PathBuf,
    /// Its [encryption keys](encryption_keys).
    pub encryption_keys: BTreeSet<PathBuf>,
    home: PathBuf,
}

impl HomeKeys {
    /// Lists the keys of a home. Before there is a genesis, the directory has a key and no configuration.
    ///
    /// # Errors
    /// When it has a configuration that cannot be read.
    pub fn of(home: &Path) -> Result<Self, ConfigError> {
        let (key, directories) = if home.join(client_config::FILE_NAME).exists() {
            let config = ClientConfig::load(home)?;
            (config.key.clone(), config.directories().map(Path::to_owned).into())
        } else {
            (home.join(client_key::FILE_NAME), vec![home.to_owned()])
        };
        let encryption_keys = encryption_keys::list(&directories).map(|(_, path)| path).collect();
        Ok(Self { key, encryption_keys, home: home.to_owned() })
    }

    /// Gives all files this passphrase, or none, and returns them. `key` is the opened signing key, which stays as it is if it is
    /// in an agent.
    ///
    /// # Errors
    /// When a file cannot be opened, and then none has changed. When one cannot be written, the call can be repeated.
    pub fn set_passphrase(
        &self,
        key: &SecretKey,
        new: Option<&Passphrase>,
    ) -> Result<Vec<PathBuf>, ConfigError> {
        let (present, mut opened) = (Passphrase::of_opened(key.public()), Vec::new());
        for path in &self.encryption_keys {
            opened.push((path, client_key::read_trying(path, present.iter().chain(new))?));
        }
        // The signing key comes last, so that an interrupted change is repeated with the same two passphrases.
        opened.extend((!key.is_external()).then(|| (&self.key, key.share())));
        let set = |(path, key): (&PathBuf, SecretKey)| {
            client_key::set_passphrase(path, &key, new).map(|()| path.clone())
        };
        opened.into_iter().map(set).collect()
    }

    /// The passphrase for the encryption keys with these numbers, which are to be written into the home. If the home has a
    /// passphrase it is that one, which is asked for unless it is `given`.
    ///
    /// # Errors
    /// When the home's passphrase is missing or wrong.
    pub fn passphrase_for(
        &self,
        numbers: impl IntoIterator<Item = u32>,
        given: Option<Passphrase>,
    ) -> Result<Option<Passphrase>, ConfigError> {
        let is_encrypted = |path: &Path| client_key::has_passphrase(path).is_ok_and(|it| it);
        let mut wanted = numbers.into_iter().map(|it| encryption_keys::file(&self.home, it));
        let encrypted =
            [&self.key].into_iter().chain(&self.encryption_keys).find(|it| is_encrypted(it));
        let Some(file) = encrypted.filter(|_| !wanted.all(|it| is_encrypted(&it))) else {
            return Ok(given);
        };
        let check = || {
            let passphrase = Some(given.map_or_else(|| Passphrase::for_key(file), Ok)?);
            let access = KeyAccess { passphrase, agent: None };
            client_key::read(file, &access).map(|_| access.passphrase)
        };
        check().map_err(|error| {
            ConfigError::Option(format!(
                "no key was written, because this home's keys need its passphrase, which --passphrase-from FILE supplies ({error})"
            ))
        })
    }
}
