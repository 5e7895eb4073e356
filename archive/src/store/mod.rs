//! A folder or a bucket, with calls that block, take bounded time, and end at once when the process stops.

mod bucket;
mod folder;
mod large;
mod runner;
mod words;

pub use runner::Stop;

use crate::error::{ArchiveError, Cause};
use bytes::Bytes;
use conclave_config::archive::Location;
use folder::Folder;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt as _, PutMode};
use runner::Runner;
use std::path::PathBuf;
use std::sync::Arc;

/// The most objects that are taken from one listing. A folder has at most half as many segments.
const LISTED_MAX: usize = 1 << 17;

/// What a process needs to reach a store, beside its location and the environment.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Access {
    /// A file of credentials that is read, if it exists, in place of the user's `~/.aws/credentials`.
    pub credentials: Option<PathBuf>,
    /// The directories of a replica. An archive on one of their disks leaves 512 MiB free.
    pub spared: Vec<PathBuf>,
    /// Ends all waiting.
    pub stop: Stop,
}

/// The objects of one archive. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// The same objects, through a client with the patience that a write needs.
    uploads: Arc<dyn ObjectStore>,
    folder: Option<Arc<Folder>>,
    /// For a bucket, its endpoint and the origin of its keys, in words.
    settings: Option<String>,
    place: String,
    runner: Arc<Runner>,
}

impl Store {
    /// Reads the credentials, and sends nothing yet.
    ///
    /// # Errors
    /// If a bucket's credentials are missing or malformed, or a folder does not exist.
    pub fn open(location: &Location, access: &Access) -> Result<Self, ArchiveError> {
        let runner = Arc::new(Runner::new(access.stop.clone())?);
        let (([objects, uploads], settings), folder) = match location {
            Location::Bucket { name, prefix } => {
                let variables = std::env::vars_os().filter_map(|(name, value)| {
                    Some((name.into_string().ok()?, value.into_string().ok()?))
                });
                (
                    bucket::open(
                        name,
                        prefix,
                        &variables.collect(),
                        access.credentials.as_deref(),
                    )?,
                    None,
                )
            }
            Location::Folder(path) => {
                let folder = Arc::new(Folder { path: path.clone(), spared: access.spared.clone() });
                let opened = Arc::clone(&folder);
                let objects: Arc<dyn ObjectStore> =
                    Arc::new(runner.blocking("open the folder", move || opened.open())??);
                (([Arc::clone(&objects), objects], None), Some(folder))
            }
        };
        let place = match location {
            // Links are not followed, since whoever has the store could redirect one.
            Location::Folder(path) => {
                let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
                PathBuf::from_iter(&path).display().to_string()
            }
            Location::Bucket { .. } => location.to_string(),
        };
        Ok(Self { objects, uploads, folder, settings, place, runner })
    }

    /// Where it is, in words that do not depend on the working directory or on the credentials.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// A whole object; `None` if there is none.
    pub(crate) fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, ArchiveError> {
        let found = self.call(&format!("read {name}"), async {
            let found = match self.objects.get(&name.into()).await {
                Err(object_store::Error::NotFound { .. }) => return Ok(Ok(None)),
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
            match self.objects.get_opts(&path, GetOptions::new().with_range(Some(0..bytes))).await {
                Ok(found) => found.bytes().await.map(Some),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                // An empty object has no range.
                Err(error) => match self.objects.head(&path).await {
                    Ok(found) if found.size == 0 => Ok(Some(Bytes::new())),
                    Ok(_) | Err(_) => Err(error),
                },
            }
        })
    }

    /// Writes an object durably, unless there is one with this name. Returns whether it did.
    pub(crate) fn create(&self, name: &str, bytes: Vec<u8>) -> Result<bool, ArchiveError> {
        self.make_room(name, bytes.len())?;
        self.call(&format!("write {name}"), async {
            match self.uploads.put_opts(&name.into(), bytes.into(), PutMode::Create.into()).await {
                Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
                written => written.map(|_| true),
            }
        })
    }

    pub(crate) fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.call(&format!("delete {name}"), self.objects.delete(&name.into()))
    }

    /// The names and sizes of the objects in a folder whose names come after this one, in any order.
    pub(crate) fn list(
        &self,
        folder: &str,
        after: &str,
    ) -> Result<Vec<(String, u64)>, ArchiveError> {
        let start = format!("{folder}/");
        let listing = self
            .objects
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
            self.objects.list_with_delimiter(Some(&folder.into())),
        )?;
        Ok(listed
            .common_prefixes
            .iter()
            .filter_map(|it| it.filename().map(str::to_owned))
            .collect())
    }

    /// Refuses a write that would fill the replica's own disk.
    fn make_room(&self, name: &str, bytes: usize) -> Result<(), ArchiveError> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let action = format!("write {name}");
        if self.runner.blocking(&action, move || folder.has_room(bytes as u64))? {
            return Ok(());
        }
        Err(Cause::Full.because(format!(
            "cannot {action}: it would leave less than 512 MiB free on the replica's disk"
        )))
    }

    fn call<T>(
        &self,
        action: &str,
        call: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, ArchiveError> {
        self.runner
            .wait(action, call)?
            .map_err(|error| words::explain(action, &error).with_settings(self.settings.clone()))
    }
}
