//! Returns the files that root makes or replaces to the user of a service, who could not use them otherwise.
//!
//! Windows has no such service, so there these functions have nothing to do.

use std::fs::Metadata;
use std::io;
use std::path::Path;
use std::time::SystemTime;

#[cfg(unix)]
use std::os::unix::fs::MetadataExt as _;

/// Gives a file the owner and the mode of the one that it replaces.
///
/// # Errors
/// When the system refuses.
#[cfg_attr(windows, expect(unused_variables))]
pub fn inherit(path: &Path, replaced: &Metadata) -> io::Result<()> {
    #[cfg(unix)]
    {
        std::os::unix::fs::chown(path, Some(replaced.uid()), Some(replaced.gid()))?;
        std::fs::set_permissions(path, replaced.permissions())?;
    }
    Ok(())
}

/// The user in whose directory root works.
#[derive(Debug)]
#[cfg_attr(windows, expect(dead_code))]
pub struct Owner {
    user: u32,
    group: u32,
    since: SystemTime,
}

#[cfg(unix)]
impl Owner {
    /// The owner of a directory, who is to get what root has made since then; `None` unless this process is root's and the
    /// directory is not.
    #[must_use]
    pub fn of(directory: &Path, since: SystemTime) -> Option<Self> {
        let found = directory.metadata().ok()?;
        let is_needed = found.uid() != 0 && rustix::process::geteuid().is_root();
        is_needed.then_some(Self { user: found.uid(), group: found.gid(), since })
    }

    /// Whether this path leads to something of this user.
    #[must_use]
    pub fn owns(&self, path: &Path) -> bool {
        path.metadata().is_ok_and(|it| it.uid() == self.user)
    }

    /// Hands over a file, or a directory with all in it. The service itself names a file that it still cannot use.
    pub fn hand_over(&self, path: &Path) {
        if self.hand_over_one(path).is_ok_and(|it| it.is_dir() && it.uid() == self.user) {
            // A running replica removes files all the time.
            let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
            entries.for_each(|entry| self.hand_over(&entry.path()));
        }
    }

    fn hand_over_one(&self, path: &Path) -> io::Result<Metadata> {
        let found = path.symlink_metadata()?;
        if self.is_new(&found) && (found.is_file() || found.is_dir()) {
            let file = std::fs::File::open(path)?;
            // The name may have been given to another file meanwhile, or may be a second name of a file elsewhere.
            let is_same = |it: &Metadata| (it.dev(), it.ino()) == (found.dev(), found.ino());
            if file.metadata().is_ok_and(|it| is_same(&it) && (it.is_dir() || it.nlink() == 1)) {
                std::os::unix::fs::fchown(&file, Some(self.user), Some(self.group))?;
                return file.metadata();
            }
        }
        Ok(found)
    }

    /// Only new files count. An older one may be root's on purpose.
    fn is_new(&self, found: &Metadata) -> bool {
        found.uid() == 0
            && found.created().or_else(|_| found.modified()).is_ok_and(|made| made >= self.since)
    }
}

#[cfg(windows)]
#[expect(missing_docs, reason = "as on Unix")]
impl Owner {
    pub fn of(_: &Path, _: SystemTime) -> Option<Self> {
        None
    }

    pub fn owns(&self, _: &Path) -> bool {
        false
    }

    pub fn hand_over(&self, _: &Path) {}
}
