//! A large file that appears whole and durable, or not at all, and whose writing spares a replica on the same disk.
//!
//! A sync that flushes gigabytes holds up the journal's syncs behind it, and with them the replica's votes. So the file
//! is synced each few MiB, on a thread of its own while the next ones are written.

use conclave_config::files::{directory_of, sync_parent};
use rustix::fs::fstatvfs;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use tempfile::TempPath;

/// The file is synced whenever this much more was written. At most twice as much is unsynced. Bytes.
const SYNC_BYTES: usize = 4 << 20;

/// The free space that is left to a replica whose data lies on the same disk. Bytes.
const RESERVE_BYTES: u64 = 512 << 20;

/// A file that only this user may read, and that has no name until [`Self::finish`]. Dropping it leaves nothing behind.
pub(crate) struct NewFile {
    path: PathBuf,
    file: File,
    /// The file's name meanwhile, where the system has no files without one.
    draft: Option<TempPath>,
    /// Bytes written since the last sync began.
    unsynced: usize,
    /// `None` once a sync has failed.
    syncer: Option<Syncer>,
}

impl NewFile {
    /// Begins the file for this path. If one of the directories in `spared` lies on the same disk, writing fails before
    /// that disk is full.
    ///
    /// # Errors
    /// [`ErrorKind::AlreadyExists`], [`ErrorKind::StorageFull`], and when the file system refuses.
    pub(crate) fn create(path: &Path, spared: &[PathBuf]) -> io::Result<Self> {
        if path.symlink_metadata().is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        let (file, draft) = match unnamed::create(directory_of(path)) {
            Some(file) => (file, None),
            None => {
                let (file, draft) = named_draft(directory_of(path))?;
                (file, Some(draft))
            }
        };
        let disk = file.metadata()?.dev();
        let is_shared = spared.iter().any(|it| it.metadata().is_ok_and(|it| it.dev() == disk));
        let reserve = if is_shared { RESERVE_BYTES } else { 0 };
        Self::over(path, file, draft, reserve)
    }

    fn over(path: &Path, file: File, draft: Option<TempPath>, reserve: u64) -> io::Result<Self> {
        check_reserve(&file, reserve)?;
        let clone = file.try_clone()?;
        let sync = move || clone.sync_data().and_then(|()| check_reserve(&clone, reserve));
        let syncer = Some(Syncer::start(sync)?);
        Ok(Self { path: path.to_owned(), file, draft, unsynced: 0, syncer })
    }

    /// Syncs the file and gives it its name, unless something else has that name by now.
    ///
    /// # Errors
    /// When the file system refuses; then there is no such file.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.stop_syncer()?;
        self.file.sync_all()?;
        match self.draft {
            Some(draft) => draft.persist_noclobber(&self.path).map_err(|error| error.error)?,
            None => unnamed::link(&self.file, &self.path)?,
        }
        sync_parent(&self.path).inspect_err(|_| {
            // A file that a power failure could still take away must not look like a backup.
            let _ = std::fs::remove_file(&self.path);
        })
    }

    /// Waits for the last sync, and returns the error of any.
    fn stop_syncer(&mut self) -> io::Result<()> {
        self.syncer.take().ok_or_else(|| io::Error::other("an earlier sync failed"))?.stop()
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced == SYNC_BYTES {
            if self.syncer.as_ref().is_none_or(|syncer| syncer.requests.send(()).is_err()) {
                self.stop_syncer()?;
            }
            self.unsynced = 0;
        }
        let written = self.file.write(&bytes[..bytes.len().min(SYNC_BYTES - self.unsynced)])?;
        self.unsynced += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A thread that syncs on request, until a sync fails. A request waits for the end of the sync before it.
struct Syncer {
    requests: SyncSender<()>,
    thread: JoinHandle<io::Result<()>>,
}

impl Syncer {
    fn start(mut sync: impl FnMut() -> io::Result<()> + Send + 'static) -> io::Result<Self> {
        let (requests, requested) = sync_channel(0);
        let run = move || requested.iter().try_for_each(|()| sync());
        Ok(Self { requests, thread: thread::Builder::new().name("sync".into()).spawn(run)? })
    }

    fn stop(self) -> io::Result<()> {
        drop(self.requests);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

fn check_reserve(file: &File, reserve: u64) -> io::Result<()> {
    let disk = fstatvfs(file)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) >= reserve {
        return Ok(());
    }
    let reason =
        format!("its disk has less than the {} MiB left that the replica needs", reserve >> 20);
    Err(io::Error::new(ErrorKind::StorageFull, reason))
}

/// A file under a temporary name. It is opened here, so that an error does not quote that name.
fn named_draft(directory: &Path) -> io::Result<(File, TempPath)> {
    let open = |path: &Path| File::options().write(true).create_new(true).mode(0o600).open(path);
    Ok(tempfile::Builder::new().make_in(directory, open)?.into_parts())
}

/// Files without a name, of which not even a kill leaves anything.
#[cfg(target_os = "linux")]
mod unnamed {
    use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, open};
    use std::fs::File;
    use std::io;
    use std::os::fd::AsRawFd as _;
    use std::path::{Path, PathBuf};

    /// `None` if the file system has no such files, or `/proc` is not there to name them.
    pub(super) fn create(directory: &Path) -> Option<File> {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let file = File::from(open(directory, flags, Mode::RUSR | Mode::WUSR).ok()?);
        in_proc(&file).exists().then_some(file)
    }

    pub(super) fn link(file: &File, path: &Path) -> io::Result<()> {
        Ok(linkat(CWD, in_proc(file), CWD, path, AtFlags::SYMLINK_FOLLOW)?)
    }

    fn in_proc(file: &File) -> PathBuf {
        format!("/proc/self/fd/{}", file.as_raw_fd()).into()
    }
}

#[cfg(not(target_os = "linux"))]
mod unnamed {
    use std::{fs::File, io, path::Path};

    pub(super) fn create(_: &Path) -> Option<File> {
        None
    }

    pub(super) fn link(_: &File, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::sync::mpsc::channel;

    /// The same file in both ways: without a name, and with a temporary one.
    fn both(path: &Path) -> [NewFile; 2] {
        let (file, draft) = named_draft(directory_of(path)).unwrap();
        [NewFile::create(path, &[]).unwrap(), NewFile::over(path, file, Some(draft), 0).unwrap()]
    }

    #[test]
    fn a_file_appears_when_it_is_finished_and_never_replaces_another() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        for order in [[0, 1], [1, 0]] {
            let mut files = both(&path).map(Some);
            let [mut first, mut second] = order.map(|index| files[index].take().unwrap());
            first.write_all(b"first").unwrap();
            second.write_all(b"second").unwrap();
            assert!(!path.exists());
            first.finish().unwrap();
            assert_eq!(second.finish().unwrap_err().kind(), ErrorKind::AlreadyExists);
            assert_eq!(fs::read(&path).unwrap(), b"first");
            assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
            fs::remove_file(&path).unwrap();
            assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        }
    }

    #[test]
    fn writing_stays_within_two_syncs_of_the_disk_and_ends_when_one_fails() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let mut file = NewFile::create(&path, &[]).unwrap();
        let (clone, (seen, lengths)) = (file.file.try_clone().unwrap(), channel());
        let mut syncs = 0;
        let sync = move || {
            seen.send(clone.metadata()?.len()).unwrap();
            syncs += 1;
            if syncs < 3 { Ok(()) } else { Err(ErrorKind::StorageFull.into()) }
        };
        file.syncer = Some(Syncer::start(sync).unwrap());
        let error = file.write_all(&vec![7; 6 * SYNC_BYTES]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        let lengths: Vec<u64> = lengths.iter().collect();
        assert_eq!(lengths.len(), 3);
        for (number, length) in (1..).zip(lengths) {
            assert!(length <= (number + 1) * SYNC_BYTES as u64, "{length} at sync {number}");
        }
        assert!(file.finish().is_err() && !path.exists());
    }

    #[test]
    fn a_file_is_not_begun_in_the_space_that_is_left_to_a_replica() {
        let file = tempfile::tempfile().unwrap();
        let refused = NewFile::over(Path::new("file"), file, None, u64::MAX).map(drop);
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::StorageFull);
    }
}
