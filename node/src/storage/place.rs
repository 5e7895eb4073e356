//! The directory of an instance: filled under another name, and then put in its place.
//!
//! If there is nothing at the path, the new directory is renamed to it, at once and whole. A directory that exists
//! stays: it may be a mount, or lie behind a symbolic link, and can then be neither replaced nor removed. The files are
//! moved into it one by one, and `CURRENT` comes last, without which there is no instance.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// The file that names RocksDB's list of files.
pub(super) const CURRENT: &str = "CURRENT";

/// The log that a journal has beside RocksDB's files.
pub(crate) const LOG_FILE: &str = "write-ahead";

/// The directory in which a new instance is made, if the directory that is to hold it existed before.
const DRAFT: &str = "creating";

/// The directory in which a ledger is rebuilt, inside its own. `replacement` describes it and its two stages.
pub(super) const REPLACEMENT: &str = "rebuild";
pub(super) const NEW: &str = "new";
pub(super) const INCOMING: &str = "incoming";

/// The prefix of directories that hold an older instance, inside the directory where it was.
pub(crate) const ASIDE: &str = "set-aside-";

/// Whether there is no instance at this path, but room for one: no directory, or one that holds nothing of an instance.
pub(crate) fn is_vacant(path: &Path) -> io::Result<bool> {
    if is_half_replaced(path) {
        return Ok(false);
    }
    if is_unfinished(path) {
        return Ok(true);
    }
    match fs::read_dir(path) {
        Ok(mut entries) => Ok(entries.all(|entry| entry.is_ok_and(|entry| is_foreign(&entry)))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(true),
        Err(error) => Err(error),
    }
}

/// Whether an entry is not part of the instance, such as a directory of this module or one that a file system shows in its root.
pub(super) fn is_foreign(entry: &fs::DirEntry) -> bool {
    const STARTS: [&str; 7] =
        [CURRENT, "IDENTITY", "LOCK", "LOG", "MANIFEST-", "OPTIONS-", LOG_FILE];
    const ENDS: [&str; 4] = [".sst", ".blob", ".log", ".dbtmp"];
    let name = entry.file_name();
    let name = name.to_string_lossy();
    let is_numbered =
        |end: &&str| name.strip_suffix(end).is_some_and(|it| it.parse::<u64>().is_ok());
    !STARTS.iter().any(|start| name.starts_with(start)) && !ENDS.iter().any(is_numbered)
}

/// Whether a rebuilt ledger is complete, and has not yet taken the place of the one at this path.
pub(super) fn is_half_replaced(path: &Path) -> bool {
    [NEW, INCOMING].iter().any(|stage| path.join(REPLACEMENT).join(stage).exists())
}

/// Whether the process ended while the files of a new instance were being moved into their place.
fn is_unfinished(path: &Path) -> bool {
    path.join(DRAFT).join(CURRENT).exists() && !path.join(CURRENT).exists()
}

/// The directory in which a new instance is made, and the path where it goes.
pub(super) struct InstanceDraft {
    path: PathBuf,
    pub(super) draft: PathBuf,
    /// A lock on the draft, by which other processes tell it from one that was interrupted.
    _lock: fs::File,
}

impl InstanceDraft {
    /// Makes an empty directory for the files of a new instance at a vacant path.
    pub(super) fn prepare(path: &Path) -> io::Result<Self> {
        let path = behind_broken_link(path);
        let draft = if path.is_dir() {
            path.join(DRAFT)
        } else {
            let mut draft = path.as_os_str().to_owned();
            draft.push(".creating");
            PathBuf::from(draft)
        };
        if draft.exists() {
            lock(&draft)?;
        }
        // These files are left from a creation that was interrupted.
        if is_unfinished(&path) {
            for entry in fs::read_dir(&path)? {
                let entry = entry?;
                if !is_foreign(&entry) {
                    fs::remove_file(entry.path())?;
                }
            }
        }
        match fs::remove_dir_all(&draft) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        // Only the node's user may read it, because the ledger holds every value of the cluster.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&draft)?;
        Ok(Self { _lock: lock(&draft)?, path, draft })
    }

    /// Removes the draft. If that fails, the next creation removes it.
    pub(super) fn discard(self) {
        let _ = fs::remove_dir_all(&self.draft);
    }

    /// Puts the new instance in its place, durably.
    pub(super) fn fill(self) -> io::Result<()> {
        if let Err(error) = sync_directory(&self.draft) {
            self.discard();
            return Err(error);
        }
        let Self { path, draft, _lock } = self;
        if !draft.starts_with(&path) {
            fs::rename(&draft, &path)?;
            let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
            return sync_directory(parent.unwrap_or(Path::new(".")));
        }
        for entry in fs::read_dir(&draft)? {
            let entry = entry?;
            if entry.file_name() != CURRENT {
                fs::rename(entry.path(), path.join(entry.file_name()))?;
            }
        }
        sync_directory(&path)?;
        fs::rename(draft.join(CURRENT), path.join(CURRENT))?;
        sync_directory(&path)?;
        fs::remove_dir(&draft)
    }
}

/// Locks a draft, unless its file system has no locks.
fn lock(draft: &Path) -> io::Result<fs::File> {
    let directory = fs::File::open(draft)?;
    match directory.try_lock() {
        Err(fs::TryLockError::WouldBlock) => {
            Err(io::Error::other("another process is creating or restoring it; wait for its end"))
        }
        Ok(()) | Err(fs::TryLockError::Error(_)) => Ok(directory),
    }
}

/// Moves an instance's files into a new directory inside its own, which stays. Returns the new directory.
///
/// `CURRENT` goes first, so that an interruption leaves no instance at the path.
pub(crate) fn empty_into(path: &Path, name: &str) -> io::Result<PathBuf> {
    let aside = path.join(name);
    fs::create_dir(&aside)?;
    match fs::rename(path.join(CURRENT), aside.join(CURRENT)) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if !is_foreign(&entry) {
            fs::rename(entry.path(), aside.join(entry.file_name()))?;
        }
    }
    sync_directory(path)?;
    Ok(aside)
}

/// Moves an instance's files into the next free directory for older instances inside its own, and returns that.
pub(crate) fn set_aside_within(path: &Path) -> io::Result<PathBuf> {
    empty_into(path, &free_aside_name(path))
}

pub(super) fn free_aside_name(path: &Path) -> String {
    let mut names = (1u64..).map(|number| format!("{ASIDE}{number}"));
    names.find(|name| !path.join(name).exists()).expect("numbers do not run out")
}

/// The older instances inside this one's directory.
pub(crate) fn all_set_aside_within(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| entry.file_name().to_string_lossy().starts_with(ASIDE));
    Ok(entries.iter().map(fs::DirEntry::path).collect())
}

/// Returns the target of a symbolic link if that is gone, as with the disk it lay on; otherwise the path itself.
fn behind_broken_link(path: &Path) -> PathBuf {
    match fs::read_link(path) {
        // A relative target counts from the link's directory, and an absolute one replaces it.
        Ok(target) if !path.exists() => path.parent().unwrap_or(Path::new("")).join(target),
        Ok(_) | Err(_) => path.to_owned(),
    }
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [&str; 3] = ["000004.log", CURRENT, "MANIFEST-000005"];

    fn put(path: &Path, content: &str) {
        let place = InstanceDraft::prepare(path).expect("the place is vacant");
        for file in FILES {
            fs::write(place.draft.join(file), content).expect("room");
        }
        place.fill().expect("the place is vacant");
    }

    fn holds(path: &Path, content: &str) {
        assert!(!is_vacant(path).expect("the directory can be read"));
        for file in FILES {
            assert_eq!(fs::read_to_string(path.join(file)).expect("the file is there"), content);
        }
    }

    #[test]
    fn a_mount_point_is_filled_and_emptied_without_being_replaced() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("mount");
        for name in ["lost+found", ".zfs", ".snapshot", "@eaDir"] {
            fs::create_dir_all(path.join(name)).expect("a new directory");
        }
        for name in ["aquota.user", ".DS_Store", "mount.log"] {
            fs::write(path.join(name), "").expect("room");
        }
        assert!(is_vacant(&path).expect("the directory can be read"));
        // An open file of the directory shows whether it stays the same one.
        let before = fs::File::open(&path).expect("the directory is there");
        put(&path, "old");
        holds(&path, "old");
        let aside = empty_into(&path, "set-aside-1").expect("the directory can be emptied");
        assert!(is_vacant(&path).expect("the directory can be read"));
        put(&path, "new");
        holds(&path, "new");
        holds(&aside, "old");
        use std::os::unix::fs::MetadataExt as _;
        let inode = |file: fs::File| file.metadata().expect("the directory is open").ino();
        assert_eq!(inode(before), inode(fs::File::open(&path).expect("the directory is there")));
        assert!(path.join("lost+found").exists() && !path.join(DRAFT).exists());
    }

    #[test]
    fn a_creation_that_was_cut_off_while_files_moved_is_begun_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let draft = directory.path().join(DRAFT);
        fs::create_dir(&draft).expect("a new directory");
        fs::write(draft.join(CURRENT), "cut off").expect("room");
        fs::write(directory.path().join("000007.log"), "cut off").expect("room");
        assert!(is_vacant(directory.path()).expect("the directory can be read"));
        put(directory.path(), "new");
        holds(directory.path(), "new");
        assert!(!directory.path().join("000007.log").exists());
    }

    #[test]
    fn a_draft_that_is_being_filled_is_not_taken_for_an_interrupted_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ledger");
        let first = InstanceDraft::prepare(&path).expect("the place is vacant");
        fs::write(first.draft.join(CURRENT), "first").expect("room");
        assert!(InstanceDraft::prepare(&path).is_err());
        first.fill().expect("the place is vacant");
        assert_eq!(fs::read_to_string(path.join(CURRENT)).expect("the file is there"), "first");
    }

    #[test]
    fn a_link_whose_target_is_gone_leads_to_the_new_instance() {
        let directory = tempfile::tempdir().expect("a directory");
        let link = directory.path().join("link");
        std::os::unix::fs::symlink("target", &link).expect("a new name");
        assert!(is_vacant(&link).expect("the directory can be read"));
        put(&link, "new");
        holds(&directory.path().join("target"), "new");
    }
}
