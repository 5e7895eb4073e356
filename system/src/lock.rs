//! Locks that keep out only those who ask for them, and end with their process.
//!
//! On Windows a lock of `std` also keeps others from reading the file, and a directory cannot be locked. So there a file's lock
//! covers one byte far beyond its end, and a directory's is a file in it that vanishes with its holder.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

/// Locks a file until it is closed. Others can still read it.
///
/// # Errors
/// When somebody else has the lock, or the file system has no locks.
pub fn try_lock(file: &File) -> Result<(), TryLockError> {
    #[cfg(unix)]
    return file.try_lock();
    #[cfg(windows)]
    crate::windows::try_lock_last_byte(file)
}

/// The lock of a directory, until this is dropped.
///
/// Some network file systems lock no directories. There this locks nothing, since it only guards against a second command of the
/// same user at the same moment.
#[derive(Debug)]
pub struct DirectoryLock {
    _file: File,
}

impl DirectoryLock {
    /// Takes the lock; `None` if somebody else has it.
    ///
    /// # Errors
    /// When the directory cannot be opened.
    pub fn try_take(directory: &Path) -> io::Result<Option<Self>> {
        #[cfg(unix)]
        let file = Some(File::open(directory)?)
            .filter(|it| !matches!(it.try_lock(), Err(TryLockError::WouldBlock)));
        #[cfg(windows)]
        let file = crate::windows::open_alone(&directory.join(".lock"))?;
        Ok(file.map(|file| Self { _file: file }))
    }

    /// Waits for the lock.
    ///
    /// # Errors
    /// When the directory cannot be opened.
    pub fn take(directory: &Path) -> io::Result<Self> {
        loop {
            match Self::try_take(directory)? {
                Some(lock) => return Ok(lock),
                None => std::thread::sleep(std::time::Duration::from_millis(10)),
            }
        }
    }
}

/// Whether this process has a POSIX lock on this file, as RocksDB takes it. That cannot be asked of the file, since closing a
/// file releases all such locks that the process has on it.
#[cfg(unix)]
#[must_use]
pub fn is_own_posix_lock(path: &Path) -> bool {
    let Ok(file) = path.metadata() else { return false };
    if cfg!(target_os = "linux") { is_listed_as_own(&file) } else { is_open(&file) }
}

/// Linux lists locks by inode, and files of two disks may have the same one. So the list does not prove the lock of another
/// process.
#[cfg(unix)]
fn is_listed_as_own(file: &std::fs::Metadata) -> bool {
    let inode = std::os::unix::fs::MetadataExt::ino(file).to_string();
    let own = std::process::id().to_string();
    let locks = std::fs::read_to_string("/proc/locks").unwrap_or_default();
    locks.lines().any(|line| {
        // "1: POSIX  ADVISORY  WRITE 4242 08:01:123456 0 EOF"
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, "POSIX", _, _, process, file, ..] = fields[..] else { return false };
        process == own && file.rsplit(':').next() == Some(inode.as_str())
    })
}

/// macOS lists no locks. But whoever has one keeps the file open. Its list of open files shows their inodes and not their disks.
#[cfg(unix)]
fn is_open(file: &std::fs::Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    let open = std::fs::read_dir(crate::files::OPEN_FILES).into_iter().flatten().flatten();
    open.flat_map(|it| it.path().metadata()).any(|it| {
        (it.ino(), it.mtime(), it.mtime_nsec()) == (file.ino(), file.mtime(), file.mtime_nsec())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_locked_file_can_be_read_but_not_locked_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("session");
        std::fs::write(&path, "7").unwrap();
        let [holder, other] = [(); 2].map(|()| File::options().write(true).open(&path).unwrap());
        try_lock(&holder).unwrap();
        assert!(matches!(try_lock(&other), Err(TryLockError::WouldBlock)));
        assert_eq!(std::fs::read(&path).unwrap(), b"7");
        drop(holder);
        try_lock(&other).unwrap();
    }

    #[test]
    fn a_directory_has_one_holder_who_leaves_nothing_in_it() {
        let directory = tempfile::tempdir().unwrap();
        let first = DirectoryLock::take(directory.path()).unwrap();
        assert!(DirectoryLock::try_take(directory.path()).unwrap().is_none());
        drop(first);
        assert!(DirectoryLock::try_take(directory.path()).unwrap().is_some());
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }

    #[cfg(unix)]
    #[test]
    fn a_process_finds_its_own_lock_in_the_ways_of_both_systems() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("LOCK");
        let file = File::create(&path).unwrap();
        rustix::fs::fcntl_lock(&file, rustix::fs::FlockOperation::LockExclusive).unwrap();
        let found = || [is_own_posix_lock(&path), is_open(&path.metadata().unwrap())];
        assert_eq!(found(), [true; 2]);
        drop(file);
        assert_eq!(found(), [false; 2]);
    }
}
