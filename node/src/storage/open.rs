//! Creates and opens instances, and tells apart the reasons why one cannot be opened.

use super::cause::StorageCause;
use super::families::Database;
use super::options::{self, OpenMode};
use super::pinned::PinnedFiles;
use super::place::{InstanceDraft, is_half_replaced, is_vacant};
use super::{
    CONSENTED_FORMAT, FACT_CLUSTER, FACT_FORMAT, FACT_KIND, FACTS, FORMAT, Kind, NEWEST_FORMAT,
    RocksStorage, SharedResources,
};
use conclave_crypto::digest::Digest;
use conclave_protocol::table::{StorageError, Table};
use rocksdb::Options;
use rustix::process::{Flock, FlockType, fcntl_getlk};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why an instance cannot be opened. Each variant needs another action of the operator.
#[derive(Debug, Clone, thiserror::Error)]
pub enum OpenError {
    /// Nothing is there.
    #[error("there is no {kind} at {path}; {}", creator(.kind))]
    Missing {
        /// `journal` or `ledger`.
        kind: &'static str,
        /// The directory.
        path: PathBuf,
    },
    /// An instance was to be created where something is there already.
    #[error("{path} exists already; a {kind} is created once")]
    Exists {
        /// `journal` or `ledger`.
        kind: &'static str,
        /// The directory.
        path: PathBuf,
    },
    /// The files there do not agree with their checksums or with each other.
    #[error("the {kind} at {path} is damaged: {reason}{}", next_step(.kind))]
    Corrupt {
        /// `journal` or `ledger`.
        kind: &'static str,
        /// The directory.
        path: PathBuf,
        /// The damage that was found.
        reason: String,
    },
    /// It belongs to another genesis.
    #[error("the {kind} at {path} belongs to cluster {found}, and this node to {expected}")]
    OtherCluster {
        /// `journal` or `ledger`.
        kind: &'static str,
        /// The directory.
        path: PathBuf,
        /// The cluster id it names.
        found: Digest,
        /// The cluster id of this node's genesis.
        expected: Digest,
    },
    /// A later build wrote it.
    #[error(
        "the {kind} at {path} has {found}; this build knows formats {FORMAT} and {CONSENTED_FORMAT} to {NEWEST_FORMAT}: use a newer one"
    )]
    NewerFormat {
        /// `journal` or `ledger`.
        kind: &'static str,
        /// The directory.
        path: PathBuf,
        /// The sign of a newer format.
        found: String,
    },
    /// Another process, or another part of this one, has it open.
    #[error("the {kind} at {path} is in use by {holder}; stop that first")]
    Locked {
        /// `journal` or `ledger`.
        kind: &'static str,
        /// The directory.
        path: PathBuf,
        /// The process that has it open, if that is known.
        holder: String,
    },
    /// The file system refused.
    #[error("cannot open the {kind} at {path}: {reason}{}", after(.reason))]
    Io {
        /// `journal` or `ledger`.
        kind: &'static str,
        /// The directory.
        path: PathBuf,
        /// The reason that it gave.
        reason: String,
    },
}

fn after(reason: &str) -> String {
    StorageCause::quoted_in(reason)
        .remedy()
        .map_or_else(String::new, |advice| format!("; {advice}"))
}

/// Says what creates an instance of this kind.
fn creator(kind: &str) -> &'static str {
    if kind == Kind::Ledger.name() {
        "a replica creates it when it first starts"
    } else {
        "`conclave-node init` creates one for a new replica"
    }
}

/// Returns advice for a damaged instance. There is none for a journal, since the node itself decides how it goes on.
fn next_step(kind: &str) -> &'static str {
    if kind == Kind::Ledger.name() {
        "; if `conclave status` shows that the other replicas hold the ledger, move that directory aside and keep it \
         (`conclave-node repair set-ledger-aside`), leave the journal in place, and start the node, which then \
         fetches the ledger from them; otherwise this may be the last copy: see `conclave-node recover --help`"
    } else {
        ""
    }
}

impl RocksStorage {
    /// Creates an instance where there is none, and opens it.
    ///
    /// It is made in another directory and then put in its place, so that a power loss leaves either a whole instance
    /// or none.
    ///
    /// # Errors
    /// [`OpenError::Exists`] where something is there, [`OpenError::Io`] where the file system refuses.
    pub fn create(
        kind: Kind,
        path: &Path,
        cluster: &Digest,
        resources: &SharedResources,
    ) -> Result<Self, OpenError> {
        Self::create_with(kind, path, cluster, resources, |_| Ok(()))
    }

    /// As [`Self::create`], but `fill` writes the first content before the instance is put in its place.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub(crate) fn create_with(
        kind: Kind,
        path: &Path,
        cluster: &Digest,
        resources: &SharedResources,
        fill: impl FnOnce(&Self) -> Result<(), StorageError>,
    ) -> Result<Self, OpenError> {
        let refused = |error: StorageError| InstanceName { kind, path }.io(&error.reason);
        Self::fill(kind, path, cluster, resources, |draft| fill(draft).map_err(refused))?;
        Self::open(kind, path, cluster, resources)
    }

    /// Creates an instance with the content that `fill` writes into its draft, and leaves it closed. If `fill` fails,
    /// nothing is left. It must keep no handle of the draft.
    ///
    /// # Errors
    /// As [`Self::create`], and that of `fill`.
    pub(crate) fn fill<T, E: From<OpenError>>(
        kind: Kind,
        path: &Path,
        cluster: &Digest,
        resources: &SharedResources,
        fill: impl FnOnce(&Arc<Self>) -> Result<T, E>,
    ) -> Result<T, E> {
        let named = InstanceName { kind, path };
        if !is_vacant(path).map_err(|e| named.io(&e.to_string()))? {
            return Err(OpenError::Exists { kind: kind.name(), path: path.to_owned() }.into());
        }
        let place = InstanceDraft::prepare(path).map_err(|e| named.io(&e.to_string()))?;
        let filled = named
            .create_draft(&place.draft, cluster, resources)
            .map_err(E::from)
            .and_then(|draft| {
                let draft = Arc::new(draft);
                let value = fill(&draft)?;
                draft.flush().map_err(|e| named.io(&e.reason))?;
                Ok(value)
            });
        match &filled {
            Ok(_) => place.fill().map_err(|e| named.io(&e.to_string()))?,
            Err(_) => place.discard(),
        }
        filled
    }

    /// Opens an instance for reading and writing; never creates one.
    ///
    /// # Errors
    /// An [`OpenError`] that says what is wrong with it.
    pub fn open(
        kind: Kind,
        path: &Path,
        cluster: &Digest,
        resources: &SharedResources,
    ) -> Result<Self, OpenError> {
        let named = InstanceName { kind, path };
        let tables = named.tables(resources)?;
        let database = options::database(kind, OpenMode::Serve, resources, path);
        let families = options::column_families(&tables, resources);
        let db = Database::open_cf_descriptors(&database, path, families)
            .map_err(|e| named.refused(&e))?;
        let found = named.check_facts(&db)?;
        if found != *cluster {
            return Err(OpenError::OtherCluster {
                kind: kind.name(),
                path: path.to_owned(),
                found,
                expected: *cluster,
            });
        }
        let storage = Self::over(db, kind, path.to_owned(), resources, true);
        match storage.cut_file().map_err(|e| named.io(&e.reason))? {
            Some(reason) => Err(named.corrupt(&reason)),
            None => Ok(storage),
        }
    }

    /// Opens an instance that no node has open, changes nothing in it, and returns the cluster that it belongs to.
    ///
    /// Its write-ahead log is replayed into memory. Unlike [`Self::open`] this refuses a ledger whose
    /// log is garbled.
    ///
    /// # Errors
    /// An [`OpenError`]; [`OpenError::Locked`] where a process has it open.
    pub fn open_read_only(
        kind: Kind,
        path: &Path,
        resources: &SharedResources,
    ) -> Result<(Self, Digest), OpenError> {
        Self::open_unchanged(kind, path, resources, OpenMode::Inspect)
    }

    /// As [`Self::open_read_only`], but reads a garbled write-ahead log up to the damage, to find out what is left.
    ///
    /// # Errors
    /// As [`Self::open_read_only`].
    pub(crate) fn open_damaged(
        kind: Kind,
        path: &Path,
        resources: &SharedResources,
    ) -> Result<(Self, Digest), OpenError> {
        Self::open_unchanged(kind, path, resources, OpenMode::Salvage)
    }

    /// As [`Self::open_read_only`], for a ledger that a replica has open. It stays as it is at this moment.
    pub(crate) fn open_pinned(
        path: &Path,
        resources: &SharedResources,
    ) -> Result<(Self, Digest), OpenError> {
        let named = InstanceName { kind: Kind::Ledger, path };
        let mut pinned = PinnedFiles::of(path).map_err(|error| {
            named.io(&format!(
                "{error} (a running replica's files are kept open, and its log is copied to TMPDIR)"
            ))
        })?;
        let (mut storage, cluster) = Self::open_read_only(Kind::Ledger, pinned.path(), resources)?;
        pinned.remove_logs();
        storage.pinned = Some(pinned);
        Ok((storage, cluster))
    }

    fn open_unchanged(
        kind: Kind,
        path: &Path,
        resources: &SharedResources,
        how: OpenMode,
    ) -> Result<(Self, Digest), OpenError> {
        let named = InstanceName { kind, path };
        let tables = named.tables(resources)?;
        // A read-only instance takes no lock. If a node starts later, files vanish under it.
        if let Some(holder) = holder(path) {
            return Err(OpenError::Locked { kind: kind.name(), path: path.to_owned(), holder });
        }
        let database = options::database(kind, how, resources, path);
        // With descriptors and not by names alone: without the options of its blob files a
        // read-only instance finds no value that lies in one.
        let families = options::column_families(&tables, resources);
        let db = Database::open_cf_descriptors_read_only(&database, path, families, false)
            .map_err(|e| named.refused(&e))?;
        let cluster = named.check_facts(&db)?;
        let storage = Self::over(db, kind, path.to_owned(), resources, false);
        Ok((storage, cluster))
    }
}

/// The process that has the instance at `path` open for writing, as far as the system tells which.
///
/// RocksDB holds a POSIX lock on the file `LOCK`.
#[must_use]
pub fn holder(path: &Path) -> Option<String> {
    let lock = path.join("LOCK");
    // This comes first, since closing the file would release a lock of this process.
    if conclave_system::lock::is_own_posix_lock(&lock) {
        return Some(format!("process {}", std::process::id()));
    }
    let file = std::fs::File::open(&lock).ok()?;
    let conflict = fcntl_getlk(&file, &Flock::from(FlockType::WriteLock)).ok()??;
    Some(match conflict.pid {
        Some(process) => format!("process {}", process.as_raw_pid()),
        None => "a process of another container".to_owned(),
    })
}

/// The kind and the path of an instance, for errors about it.
struct InstanceName<'a> {
    kind: Kind,
    path: &'a Path,
}

impl InstanceName<'_> {
    /// Makes an instance that has nothing but its facts in this empty directory.
    fn create_draft(
        &self,
        draft: &Path,
        cluster: &Digest,
        resources: &SharedResources,
    ) -> Result<RocksStorage, OpenError> {
        let database = options::database(self.kind, OpenMode::Create, resources, draft);
        let families = options::column_families(self.kind.tables(), resources);
        let db = Database::open_cf_descriptors(&database, draft, families)
            .map_err(|e| self.refused(&e))?;
        let mut facts = rocksdb::WriteBatch::default();
        facts.put(FACT_KIND, self.kind.name());
        facts.put(FACT_FORMAT, FORMAT.to_be_bytes());
        facts.put(FACT_CLUSTER, cluster.as_bytes());
        db.write_opt(facts, &options::write(false)).map_err(|e| self.refused(&e))?;
        let mut storage = RocksStorage::over(db, self.kind, draft.to_owned(), resources, true);
        storage.is_draft = true;
        Ok(storage)
    }

    /// The tables of the instance. Refuses one that is not there, one with tables that this build does not know, and one
    /// that lacks a table with which it was created.
    fn tables(&self, resources: &SharedResources) -> Result<Vec<Table>, OpenError> {
        if is_half_replaced(self.path) {
            return Err(self.io(
                "its rebuild has not ended; if that was interrupted, run `ledger rebuild` again",
            ));
        }
        if is_vacant(self.path).map_err(|e| self.io(&e.to_string()))? {
            return Err(OpenError::Missing { kind: self.kind.name(), path: self.path.to_owned() });
        }
        if !self.path.join("CURRENT").exists() {
            return Err(self.corrupt("its file CURRENT is missing"));
        }
        let database: Options =
            options::database(self.kind, OpenMode::Inspect, resources, self.path);
        let names = Database::list_cf(&database, self.path).map_err(|e| self.refused(&e))?;
        let mut tables = [self.kind.tables(), self.kind.later_tables()].concat();
        tables.retain(|table| names.iter().any(|name| name == table.name()));
        let known = |name: &str| name == FACTS || tables.iter().any(|table| table.name() == name);
        if let Some(name) = names.iter().find(|name| !known(name)) {
            return Err(self.newer(format!("a table {name:?}")));
        }
        // A manifest that was cut short lists only some of the tables.
        match self.kind.tables().iter().find(|table| !tables.contains(table)) {
            Some(table) => Err(self.corrupt(&format!("its table {} is missing", table.name()))),
            None => Ok(tables),
        }
    }

    /// Checks the kind and the format that the instance names, and returns the cluster that it belongs to.
    fn check_facts(&self, db: &Database) -> Result<Digest, OpenError> {
        let format = self.fact(db, FACT_FORMAT)?;
        let format = <[u8; 4]>::try_from(format.as_slice())
            .map_err(|_| self.corrupt("its format is not 4 bytes"))?;
        let format = u32::from_be_bytes(format);
        if format > FORMAT && !(CONSENTED_FORMAT..=NEWEST_FORMAT).contains(&format) {
            return Err(self.newer(format!("format {format}")));
        }
        if format < FORMAT {
            return Err(self.corrupt("its format is older than the first"));
        }
        let kind = self.fact(db, FACT_KIND)?;
        if kind != self.kind.name().as_bytes() {
            return Err(self.corrupt(&format!("it is a {}", String::from_utf8_lossy(&kind))));
        }
        let cluster = self.fact(db, FACT_CLUSTER)?;
        let cluster = <[u8; 32]>::try_from(cluster.as_slice())
            .map_err(|_| self.corrupt("its cluster id is not 32 bytes"))?;
        Ok(Digest::from(cluster))
    }

    fn fact(&self, db: &Database, name: &[u8]) -> Result<Vec<u8>, OpenError> {
        let value = db.get(name).map_err(|e| self.refused(&e))?;
        value.ok_or_else(|| {
            self.corrupt(&format!("it does not say its {}", String::from_utf8_lossy(name)))
        })
    }

    /// Turns RocksDB's error into an [`OpenError`].
    fn refused(&self, error: &rocksdb::Error) -> OpenError {
        let reason = error.to_string();
        match StorageCause::of(&reason) {
            StorageCause::NewerRocksDb => {
                self.newer(format!("files that only a newer RocksDB reads ({reason})"))
            }
            StorageCause::Damage | StorageCause::MissingFile => self.corrupt(&reason),
            StorageCause::Locked => {
                let holder = holder(self.path).unwrap_or_else(|| "another process".to_owned());
                OpenError::Locked { kind: self.kind.name(), path: self.path.to_owned(), holder }
            }
            StorageCause::TooManyFiles | StorageCause::NoSpace | StorageCause::Other => {
                self.io(&reason)
            }
        }
    }

    fn corrupt(&self, reason: &str) -> OpenError {
        let path = self.path.to_owned();
        OpenError::Corrupt { kind: self.kind.name(), path, reason: reason.to_owned() }
    }

    fn newer(&self, found: String) -> OpenError {
        OpenError::NewerFormat { kind: self.kind.name(), path: self.path.to_owned(), found }
    }

    fn io(&self, reason: &str) -> OpenError {
        let path = self.path.to_owned();
        OpenError::Io { kind: self.kind.name(), path, reason: reason.to_owned() }
    }
}
