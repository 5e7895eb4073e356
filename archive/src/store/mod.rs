//! A folder or a bucket, with calls that block, take bounded time, and end at once when the process stops.

mod bucket;
mod certificates;
mod connection;
mod error_messages;
mod folder;
mod large;
mod profile;
mod runner;
mod settings;
#[cfg(test)]
mod tests;

pub use runner::StopSignal;

use crate::error::{ArchiveError, Cause};
use bytes::Bytes;
use conclave_config::archive::Location;
use error_messages::Refusal;
use folder::Folder;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt as _, PutMode, PutPayload};
use runner::Runner;
use settings::{Settings, Variables};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The most objects that are taken from one listing. A folder has at most half as many segments.
const LISTED_MAX: usize = 1 << 17;

/// A write is tried so many times, with this pause, while the store reports another write of the same object.
const CREATE_TRIES: usize = 4;
const CONFLICT_PAUSE: Duration = Duration::from_millis(250);

/// What a process needs to reach a store, beside its location and the environment.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// A file of credentials that is read, if it exists, in place of the user's `~/.aws/credentials`.
    pub credentials: Option<PathBuf>,
    /// The directories of a replica. An archive on one of their disks leaves 512 MiB free.
    pub spared: Vec<PathBuf>,
    /// Ends all waiting.
    pub stop: StopSignal,
}

/// The objects of one archive. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    clients: Clients,
    /// Whether the store has demanded checksums. Others get none, since Cloudflare R2 refuses them in the parts of an upload.
    needs_checksums: Arc<AtomicBool>,
    folder: Option<Arc<Folder>>,
    /// For a bucket, its endpoint and the origin of its keys, in words.
    settings: Option<String>,
    places: Vec<String>,
    runner: Arc<Runner>,
}

/// Three ways to the same objects.
#[derive(Clone)]
struct Clients {
    reads: Arc<dyn ObjectStore>,
    /// It waits as long as a write needs.
    writes: Arc<dyn ObjectStore>,
    /// It also sends a checksum with each write.
    checksummed: Arc<dyn ObjectStore>,
}

impl Store {
    /// Reads the credentials, and sends nothing yet.
    ///
    /// # Errors
    /// If a bucket's credentials are missing or malformed, or a folder does not exist.
    pub fn open(location: &Location, access: &Access) -> Result<Self, ArchiveError> {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Self::open_with(location, access, &variables.collect())
    }

    fn open_with(
        location: &Location,
        access: &Access,
        variables: &Variables,
    ) -> Result<Self, ArchiveError> {
        let runner = Arc::new(Runner::new(access.stop.clone())?);
        let (clients, settings, folder, places) = match location {
            Location::Bucket { name, prefix } => {
                let refused = |why| Cause::Settings.because(why);
                let settings =
                    Settings::resolve(variables, access.credentials.as_deref()).map_err(refused)?;
                let clients = bucket::open(name, prefix, &settings).map_err(refused)?;
                let place = format!(
                    "{location} {}",
                    settings.endpoint().unwrap_or_default().trim_end_matches('/')
                );
                (clients, Some(settings.describe()), None, vec![place])
            }
            Location::Folder(path) => {
                let folder = Arc::new(Folder { path: path.clone(), spared: access.spared.clone() });
                let opened = Arc::clone(&folder);
                let reads: Arc<dyn ObjectStore> =
                    Arc::new(runner.blocking("open the folder", move || opened.open())??);
                let (writes, checksummed) = (Arc::clone(&reads), Arc::clone(&reads));
                let names = [std::path::absolute(path), path.canonicalize()].into_iter().flatten();
                let mut places =
                    Vec::from_iter(names.map(|it| PathBuf::from_iter(&it).display().to_string()));
                places.dedup();
                (Clients { reads, writes, checksummed }, None, Some(folder), places)
            }
        };
        Ok(Self { clients, needs_checksums: Arc::default(), folder, settings, places, runner })
    }

    /// Its names, which depend neither on the working directory nor on the credentials. A folder has the path as it was typed,
    /// since whoever has the store could redirect a link, and last the real one, which all spellings share.
    pub(crate) fn places(&self) -> &[String] {
        &self.places
    }

    /// A whole object; `None` if there is none.
    pub(crate) fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, ArchiveError> {
        let found = self.call(&format!("read {name}"), async {
            let found = match self.clients.reads.get(&name.into()).await {
                Err(error) if is_absence(&error) => return Ok(Ok(None)),
                found => found?,
            };
            let size = found.meta.size;
            Ok(if size > bytes_max { Err(size) } else { Ok(Some(found.bytes().await?)) })
        })?;
        found.map_err(|size| {
            ArchiveError::damaged(
                name,
                format!("it has {size} bytes, and at most {bytes_max} are possible"),
            )
        })
    }

    /// The first bytes of an object; `None` if there is none.
    pub(crate) fn get_start(&self, name: &str, bytes: u64) -> Result<Option<Bytes>, ArchiveError> {
        self.call(&format!("read {name}"), async {
            let path = name.into();
            match self
                .clients
                .reads
                .get_opts(&path, GetOptions::new().with_range(Some(0..bytes)))
                .await
            {
                Ok(found) => found.bytes().await.map(Some),
                Err(error) if is_absence(&error) => Ok(None),
                // An empty object has no range.
                Err(error) => match self.clients.reads.head(&path).await {
                    Ok(found) if found.size == 0 => Ok(Some(Bytes::new())),
                    Ok(_) | Err(_) => Err(error),
                },
            }
        })
    }

    /// Writes an object durably, unless there is one with this name. Returns whether it did.
    pub(crate) fn create(&self, name: &str, bytes: Vec<u8>) -> Result<bool, ArchiveError> {
        self.make_room(name, bytes.len())?;
        let (action, path) = (format!("write {name}"), Path::from(name));
        let (bytes, mut tries) = (PutPayload::from(bytes), 0);
        loop {
            let write = self.writer().put_opts(&path, bytes.clone(), PutMode::Create.into());
            let Err(error) = self.runner.wait(&action, write)? else { return Ok(true) };
            // The library reports this as an existing object, but the other write may still fail.
            let is_conflict = Refusal::of(&error).is_some_and(|it| it.has_status("409"));
            if matches!(error, object_store::Error::AlreadyExists { .. }) && !is_conflict {
                return Ok(false);
            }
            tries += 1;
            let goes_on = tries < CREATE_TRIES
                && (self.adopts_checksums(&error)
                    || (is_conflict && self.runner.pause(CONFLICT_PAUSE)));
            if !goes_on {
                let error = error_messages::explain_creation(&action, &error);
                return Err(error.with_settings(self.settings.clone()));
            }
        }
    }

    pub(crate) fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.call(&format!("delete {name}"), self.clients.reads.delete(&name.into()))
    }

    /// The names and sizes of the objects in a folder whose names come after this one, in any order.
    pub(crate) fn list(
        &self,
        folder: &str,
        after: &str,
    ) -> Result<Vec<(String, u64)>, ArchiveError> {
        let start = format!("{folder}/");
        let listing = self
            .clients
            .reads
            .list_with_offset(Some(&folder.into()), &Path::from(format!("{start}{after}")));
        let found = listing.take(LISTED_MAX + 1).map_ok(|it| {
            (it.location.as_ref().strip_prefix(&start).unwrap_or_default().to_owned(), it.size)
        });
        let found: Vec<_> = self.call(&format!("list {folder}"), found.try_collect())?;
        if found.len() > LISTED_MAX {
            return Err(
                Cause::Damaged.because(format!("{folder} has more than {LISTED_MAX} objects"))
            );
        }
        Ok(found)
    }

    /// The names of the folders in a folder, in any order.
    pub(crate) fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        let listed = self.call(
            &format!("list {folder}"),
            self.clients.reads.list_with_delimiter(Some(&folder.into())),
        )?;
        Ok(listed
            .common_prefixes
            .iter()
            .filter_map(|it| it.filename().map(str::to_owned))
            .collect())
    }

    fn writer(&self) -> &dyn ObjectStore {
        let Clients { writes, checksummed, .. } = &self.clients;
        &**if self.needs_checksums.load(Relaxed) { checksummed } else { writes }
    }

    /// Whether this failure is a demand for checksums, which later writes then meet.
    fn adopts_checksums(&self, error: &object_store::Error) -> bool {
        let is_demanded = Refusal::of(error).is_some_and(|it| it.demands_checksum());
        self.needs_checksums.fetch_or(is_demanded, Relaxed);
        is_demanded
    }

    /// Refuses a write that would fill the replica's own disk.
    fn make_room(&self, name: &str, bytes: usize) -> Result<(), ArchiveError> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let action = format!("write {name}");
        if self.runner.blocking(&action, move || folder.has_room(bytes as u64))? {
            return Ok(());
        }
        Err(Cause::Full.because(format!(
            "cannot {action}: it would leave less than 512 MiB free on the replica's disk; free some space, or move the archive"
        )))
    }

    fn call<T>(
        &self,
        action: &str,
        call: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, ArchiveError> {
        self.runner.wait(action, call)?.map_err(|error| self.explain(action, &error))
    }

    fn explain(&self, action: &str, error: &object_store::Error) -> ArchiveError {
        error_messages::explain(action, error).with_settings(self.settings.clone())
    }
}

/// Whether only the object is missing, and not its bucket.
fn is_absence(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { .. })
        && !Refusal::of(error).is_some_and(|it| it.has_code("NoSuchBucket"))
}
