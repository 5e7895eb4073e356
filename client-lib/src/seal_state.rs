//! A client's knowledge of the sealed prefixes, and the files of its home that go with it.

use conclave_config::ConfigError;
use conclave_config::files::directory_of;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::encryption_keys::EncryptionKeys;
use conclave_config::home::seals_file::SealsFile;
use conclave_crypto::Digest;
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::sealing::Keyring;
use parking_lot::{Mutex, RwLock};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::shared_home::SharedHome;

/// A client that lacks a key, or distrusts a generation, looks at its home again this often, so that it need not be restarted.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Shared by all clones of a client.
#[derive(Debug)]
pub(crate) struct SealState {
    pub(crate) keyring: RwLock<Keyring>,
    pub(crate) keys: Mutex<EncryptionKeys>,
    /// Whether `keys` has had files, or this owner has derived a key. A write must not wait for that lock.
    has_key: AtomicBool,
    /// The home's prefixes for plain values, which count if it has a key, and when they were read.
    public_prefixes: RwLock<(Arc<[String]>, Instant)>,
    /// The path of `client.toml`.
    settings: PathBuf,
    /// The client's own entry, as it was last read.
    pub(crate) entry: RwLock<Option<Arc<ClientEntry>>>,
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
            let given = SealsFile::load(directories[1], cluster)?;
            for (prefix, seal) in given.trusted {
                file.trusted.entry(prefix).or_insert(seal);
            }
            for (prefix, seal) in given.accepted {
                file.accepted.entry(prefix).or_insert(seal);
            }
            file.client = file.client.or(given.client);
        }
        let mut keyring = Keyring::new(cluster, file.list, file.trusted.into_values());
        file.accepted.values().for_each(|seal| keyring.accept_takeovers(seal));
        let mut keys = EncryptionKeys::new(&directories, home.key.share());
        keys.refresh();
        let entry =
            file.client.filter(|it| it.key == home.key.public()).or_else(|| home.entry.clone());
        Ok(Self {
            keyring: RwLock::new(keyring),
            has_key: (keys.has_files() || file.key_number > 0).into(),
            keys: Mutex::new(keys),
            public_prefixes: RwLock::new((home.config.public_prefixes[..].into(), Instant::now())),
            settings: home.config.path.clone(),
            entry: RwLock::new(entry.map(Arc::new)),
            reading: tokio::sync::Mutex::default(),
            started: Instant::now(),
            reloaded: Mutex::new(Instant::now()),
            directory: directories[0].to_owned(),
            cluster,
            observes,
        })
    }

    /// Whether the home has an encryption key, and so writes secrets.
    pub(crate) fn has_key(&self) -> bool {
        self.has_key.load(Ordering::Relaxed)
    }

    /// Looks for new key files.
    pub(crate) fn refresh_keys(&self, keys: &mut EncryptionKeys) {
        if keys.refresh() {
            self.has_key.fetch_or(keys.has_files(), Ordering::Relaxed);
            self.keyring.write().forget_failures();
        }
    }

    /// Keeps the client's own entry, also for the home's next process.
    pub(crate) fn set_entry(&self, entry: &Arc<ClientEntry>) {
        *self.entry.write() = Some(Arc::clone(entry));
        if let Err(error) = self.update_file(|file| file.client = Some(ClientEntry::clone(entry))) {
            tracing::debug!(%error, "the client's prefix was not stored");
        }
    }

    /// Reads the home's file.
    pub(crate) fn file(&self) -> Result<SealsFile, ConfigError> {
        SealsFile::load(&self.directory, self.cluster)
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
            let list = Arc::clone(keyring.list());
            for seal in file.trusted.values() {
                keyring.accept(&seal.prefix, seal.fingerprint);
            }
            file.accepted.values().for_each(|seal| keyring.accept_takeovers(seal));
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
        if let Some(mut keys) = self.keys.try_lock() {
            self.refresh_keys(&mut keys);
        }
        self.exchange_with_file();
    }

    /// The public prefixes, which may change while a gateway runs. They are read again if they are a second old, or on demand.
    pub(crate) fn public_prefixes(&self, must_read: bool) -> Arc<[String]> {
        let (known, read_at) = self.public_prefixes.read().clone();
        if !must_read && read_at.elapsed() < RELOAD_INTERVAL {
            return known;
        }
        let config = ClientConfig::load(directory_of(&self.settings));
        let prefixes = config.map_or(known, |it| it.public_prefixes.into());
        *self.public_prefixes.write() = (Arc::clone(&prefixes), Instant::now());
        prefixes
    }
}
