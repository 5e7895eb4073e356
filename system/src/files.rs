//! What `std` does not tell about files, or tells differently on each system.

use std::fs::{File, Metadata};
use std::io;
use std::path::Path;

#[cfg(unix)]
use std::os::unix::fs::MetadataExt as _;

/// Changes whenever a file is written or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp([i64; 3]);

impl Stamp {
    /// On Unix it also changes with the file's owner and mode.
    #[must_use]
    pub fn of(file: &Metadata) -> Self {
        #[cfg(unix)]
        return Self([file.ino().cast_signed(), file.ctime(), file.ctime_nsec()]);
        #[cfg(windows)]
        {
            use std::os::windows::fs::MetadataExt as _;
            let facts = [file.file_size(), file.creation_time(), file.last_write_time()];
            Self(facts.map(u64::cast_signed))
        }
    }
}

/// Makes the names in a directory durable.
///
/// # Errors
/// When the file system refuses.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    return File::open(path)?.sync_all();
    #[cfg(windows)]
    crate::windows::sync_directory(path)
}

/// Whether this is a file on a disk, which can be read again. On Windows, `Metadata::is_file` also says so of a pipe.
#[must_use]
pub fn is_regular(file: &File) -> bool {
    #[cfg(windows)]
    if !crate::windows::is_on_disk(file) {
        return false;
    }
    file.metadata().is_ok_and(|it| it.is_file())
}

/// Whether Windows takes this path for a device, as it does `NUL` in every directory. Elsewhere a device is found like a file.
#[must_use]
pub fn is_device_name(path: &Path) -> bool {
    cfg!(windows)
        && std::path::absolute(path).is_ok_and(|it| it.to_string_lossy().starts_with(r"\\.\"))
}

/// The name of a file as its directory spells it. On Windows and macOS, a path may have other capitals.
#[must_use]
pub fn name_on_disk(path: &Path) -> Option<String> {
    let name = |path: &Path| Some(path.file_name()?.to_string_lossy().into_owned());
    let typed = name(path)?;
    let found = path.canonicalize().ok().filter(|_| !cfg!(target_os = "linux"));
    let is_same = |it: &String| it.to_lowercase() == typed.to_lowercase();
    found.as_deref().and_then(name).filter(is_same).or(Some(typed))
}

/// The free bytes of the disk that holds `path`, if one of `others` lies on the same disk; never on Windows, where no replica
/// has a disk to keep free.
#[must_use]
#[cfg_attr(windows, expect(unused_variables))]
pub fn free_bytes_if_shared(path: &Path, others: &[std::path::PathBuf]) -> Option<u64> {
    #[cfg(unix)]
    {
        let own = path.metadata().ok()?.dev();
        others.iter().find(|it| it.metadata().is_ok_and(|it| it.dev() == own))?;
        rustix::fs::statvfs(path).ok().map(|it| it.f_bavail.saturating_mul(it.f_frsize))
    }
    #[cfg(windows)]
    None
}

/// Makes a symbolic link to a file.
///
/// # Errors
/// When the system refuses.
pub fn link(target: &Path, path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    return std::os::unix::fs::symlink(target, path);
    #[cfg(windows)]
    std::os::windows::fs::symlink_file(target, path)
}

/// Lets everybody run a script.
///
/// # Errors
/// When the system refuses, as Windows always does.
#[cfg_attr(windows, expect(unused_variables))]
pub fn make_executable(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    return std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o755));
    #[cfg(windows)]
    Err(crate::windows::lacks("shell scripts"))
}

/// Opens a file for writes that pass the page cache; `None` where the system or the file system has none.
#[cfg(unix)]
#[must_use]
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn open_direct(options: &mut std::fs::OpenOptions, path: &Path) -> Option<File> {
    #[cfg(target_os = "linux")]
    return std::os::unix::fs::OpenOptionsExt::custom_flags(options, libc::O_DIRECT)
        .open(path)
        .ok();
    #[cfg(not(target_os = "linux"))]
    None
}

/// A path by which this process can open a file again while it has it open, even if the file has lost its name.
#[cfg(unix)]
#[must_use]
pub fn path_of_open(file: &File) -> std::path::PathBuf {
    Path::new(OPEN_FILES).join(std::os::fd::AsRawFd::as_raw_fd(file).to_string())
}

/// The directory with an entry for each file descriptor of this process.
#[cfg(unix)]
pub(crate) const OPEN_FILES: &str =
    if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_changes_when_its_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let [file, next] = ["file", "next"].map(|name| directory.path().join(name));
        let stamp = || Stamp::of(&file.metadata().unwrap());
        std::fs::write(&file, "old").unwrap();
        std::fs::write(&next, "newer").unwrap();
        let before = stamp();
        assert_eq!(stamp(), before);
        std::fs::rename(&next, &file).unwrap();
        sync_directory(directory.path()).unwrap();
        assert_ne!(stamp(), before);
    }

    #[test]
    fn a_pipe_is_not_a_regular_file() {
        let (pipe, _writer) = io::pipe().unwrap();
        assert!(!is_regular(&crate::streams::duplicate(&pipe).unwrap()));
        assert!(is_regular(&tempfile::tempfile().unwrap()));
    }
}
