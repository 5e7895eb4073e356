//! A client's knowledge of the sealed prefixes, and the files of its home that go with it.

use conclave_config::ConfigError;
use conclave_config::home::encryption_keys::EncryptionKeys;
use conclave_config::home::seals_file::SealsFile;
use conclave_consensus::clients::sealing::Keyring;
use conclave_crypto::Digest;
use parking_lot::{Mutex, RwLock};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::shared_home::SharedHome;

/// A client that lacks a key, or distrusts a generation, looks at its home again this often, so that it need not be restarted.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Shared by all clones of a client.
#[derive(Debug)]
pub(crate) struct SealState {
    pub(crate) keyring: RwLock<Keyring>,
    pub(crate) keys: Mutex<EncryptionKeys>,
    /// Held while the list or a generation is read, so that concurrent callers share the read. It holds the time at which the
    /// last linearizable read of the list began.
    pub(crate) reading: tokio::sync::Mutex<Option<Instant>>,
    pub(crate) started: Instant,
    reloaded: Mutex<Instant>,
    /// The directory that the client may write.
    directory: PathBuf,
    cluster: Digest,
    /// Whether the client learns everything from a single observer. It then stores nothing, so that the home's other processes do
    /// not come to trust that observer.
    observes: bool,
}

impl SealState {
    /// Reads the file beside the session file. The one beside the key, which an owner may have put there, fills its gaps.
    pub(crate) fn load(home: &SharedHome, observes: bool) -> Result<Self, ConfigError> {
        let (directories, cluster) = (home.config.directories(), home.cluster);
        let mut file = SealsFile::load(directories[0], cluster)?;
        if directories[1] != directories[0] {
            for (prefix, seal) in SealsFile::load(directories[1], cluster)?.trusted {
                file.trusted.entry(prefix).or_insert(seal);
            }
        }
        Ok(Self {
            keyring: RwLock::new(Keyring::new(cluster, file.list, file.trusted.into_values())),
            keys: Mutex::new(EncryptionKeys::new(&directories, home.key.share())),
            reading: tokio::sync::Mutex::default(),
            started: Instant::now(),
            reloaded: Mutex::new(Instant::now()),
            directory: directories[0].to_owned(),
            cluster,
            observes,
        })
    }

    /// Changes the home's file.
    pub(crate) fn update_file(
        &self,
        change: impl FnOnce(&mut SealsFile),
    ) -> Result<(), ConfigError> {
        SealsFile::update(&self.directory, self.cluster, change)
    }

    /// Loads the seals that other processes have accepted, and stores what this one has learned. If the home cannot be written,
    /// the client works without the file.
    pub(crate) fn exchange_with_file(&self) {
        if self.observes {
            return;
        }
        let exchanged = self.update_file(|file| {
            let mut keyring = self.keyring.write();
            let list = std::sync::Arc::clone(keyring.list());
            for seal in file.trusted.values() {
                keyring.accept(&seal.prefix, seal.fingerprint);
            }
            // A seal that the ledger no longer has must not replace one that was accepted in its place.
            let current = keyring.trusted().filter(|seal| list.get(&seal.prefix) == Some(seal));
            current.for_each(|seal| file.advance(seal));
            file.list.clone_from(&list);
        });
        if let Err(error) = exchanged {
            tracing::debug!(%error, "the seals were not stored");
        }
    }

    /// Looks for new keys and for generations that were accepted, unless that was done a moment ago.
    pub(crate) fn reload_if_due(&self) {
        let mut reloaded = self.reloaded.lock();
        if reloaded.elapsed() < RELOAD_INTERVAL {
            return;
        }
        *reloaded = Instant::now();
        drop(reloaded);
        // The lock is held while a passphrase is typed.
        if self.keys.try_lock().is_some_and(|mut keys| keys.refresh()) {
            self.keyring.write().forget_failures();
        }
        self.exchange_with_file();
    }
}
