//! Files and directories that only their user can reach: by their mode, or on Windows by their access control list.
//!
//! Each is private from its creation on, so nobody can open it early and read what is written later.

use std::fs::File;
use std::io;
use std::path::Path;

#[cfg(windows)]
use crate::windows::acl;

/// The permissions of a file, as far as they show whether other users can reach it.
#[derive(Debug, Clone, Copy)]
pub struct Access {
    /// The permission bits. Windows has none, so there they are 0600 or 0666.
    pub mode: u32,
    /// Whether root owns the file, and this process is not root's.
    is_given_by_root: bool,
}

impl Access {
    /// Asks the open file, so that nobody can swap it after the check.
    ///
    /// # Errors
    /// When the system does not tell.
    pub fn of(file: &File) -> io::Result<Self> {
        #[cfg(unix)]
        {
            use std::os::unix::fs::MetadataExt as _;
            let about = file.metadata()?;
            let is_given_by_root = about.uid() == 0 && !rustix::process::geteuid().is_root();
            Ok(Self { mode: about.mode() & 0o7777, is_given_by_root })
        }
        #[cfg(windows)]
        Ok(Self {
            mode: if acl::is_private(file)? { 0o600 } else { 0o666 },
            is_given_by_root: false,
        })
    }

    /// Whether nobody but its user and the machine's administrators can reach the file.
    #[must_use]
    pub fn is_private(self) -> bool {
        self.mode & 0o077 == 0
    }

    /// Whether the file may hold a key. Orchestrators mount secrets as files of root which the process may read by its group;
    /// anywhere else a group has other members.
    #[must_use]
    pub fn suits_a_key(self) -> bool {
        self.is_private() || self.is_given_by_root && self.mode & 0o037 == 0
    }
}

/// Creates a private file to write.
///
/// # Errors
/// When it exists, or the system refuses.
pub fn create_new(path: &Path) -> io::Result<File> {
    #[cfg(unix)]
    return with_mode(0o600).create_new(true).open(path);
    #[cfg(windows)]
    {
        let file = acl::Descriptor::private()?.create_new(path)?;
        // FAT and exFAT take the list, and drop it.
        if !acl::is_private(&file)? {
            std::fs::remove_file(path)?;
            let why = "its file system cannot keep a file private; choose a disk with NTFS";
            return Err(io::Error::new(io::ErrorKind::Unsupported, why));
        }
        Ok(file)
    }
}

/// Creates a private file to write, or empties an existing one, which stays as open as it is.
///
/// # Errors
/// When the system refuses.
pub fn create(path: &Path) -> io::Result<File> {
    #[cfg(unix)]
    return with_mode(0o600).create(true).truncate(true).open(path);
    #[cfg(windows)]
    if File::options().write(true).open(path).is_ok() {
        File::create(path)
    } else {
        create_new(path)
    }
}

/// Creates a file that is going to replace another, if that exists, and is not open to more users than that one.
///
/// # Errors
/// When the new file exists, or the system refuses.
pub fn create_replacement(path: &Path, replaced: &Path, is_secret: bool) -> io::Result<File> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::MetadataExt as _;
        let mode = replaced.metadata().map_or(0o666, |it| it.mode());
        with_mode(mode & if is_secret { 0o600 } else { 0o666 }).create_new(true).open(path)
    }
    #[cfg(windows)]
    match (is_secret, replaced.exists()) {
        (true, _) => create_new(path),
        (false, true) => acl::Descriptor::of(&File::open(replaced)?)?.create_new(path),
        (false, false) => File::create_new(path),
    }
}

/// Makes a private directory, and any that are missing above it. An existing one stays as open as it is.
///
/// # Errors
/// When the system refuses.
pub fn create_directories(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::DirBuilderExt as _;
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
    }
    #[cfg(windows)]
    {
        let path = std::path::absolute(path)?;
        let missing = Vec::from_iter(path.ancestors().take_while(|it| !it.is_dir()));
        missing.into_iter().rev().try_for_each(|it| {
            let made = acl::Descriptor::private()?.create_directory(it);
            // Another process may have been quicker.
            made.or_else(|error| if it.is_dir() { Ok(()) } else { Err(error) })
        })
    }
}

#[cfg(unix)]
fn with_mode(mode: u32) -> std::fs::OpenOptions {
    use std::os::unix::fs::OpenOptionsExt as _;
    let mut options = File::options();
    options.write(true).mode(mode);
    options
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn is_private(path: &Path) -> bool {
        Access::of(&File::open(path).unwrap()).unwrap().is_private()
    }

    fn open_to_everyone(path: &Path) {
        #[cfg(unix)]
        {
            File::create_new(path).unwrap();
            let mode = std::os::unix::fs::PermissionsExt::from_mode(0o644);
            std::fs::set_permissions(path, mode).unwrap();
        }
        #[cfg(windows)]
        {
            let list = format!("D:P(A;;FA;;;{})(A;;FR;;;WD)", acl::own_sid().unwrap());
            acl::Descriptor::parse(&list).unwrap().create_new(path).unwrap();
        }
    }

    #[test]
    fn a_new_file_is_private_and_never_takes_the_place_of_another() {
        let directory = tempfile::tempdir().unwrap();
        let home = directory.path().join("Zoë's homes").join("owner");
        create_directories(&home).unwrap();
        create_directories(&home).unwrap();
        let [key, value] = ["key", "value"].map(|name| home.join(name));
        create_new(&key).unwrap().write_all(b"secret").unwrap();
        assert_eq!(create_new(&key).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        create(&value).unwrap().write_all(b"a long one").unwrap();
        create(&value).unwrap().write_all(b"short").unwrap();
        assert!(is_private(&key) && is_private(&value));
        assert_eq!(
            [key, value].map(|it| std::fs::read_to_string(it).unwrap()),
            ["secret", "short"]
        );
    }

    #[test]
    fn a_replacement_is_private_if_it_is_secret_or_the_old_file_was_private() {
        let directory = tempfile::tempdir().unwrap();
        let [open, closed, one, two] = ["a", "b", "c", "d"].map(|it| directory.path().join(it));
        open_to_everyone(&open);
        create_new(&closed).unwrap();
        create_replacement(&one, &open, true).unwrap();
        create_replacement(&two, &closed, false).unwrap();
        assert_eq!([open, one, two].map(|it| is_private(&it)), [false, true, true]);
    }

    #[test]
    fn a_key_that_its_group_can_read_is_accepted_only_if_root_gave_it() {
        for (mode, is_given_by_root, suits) in [
            (0o600, false, true),
            (0o640, false, false),
            (0o604, false, false),
            (0o440, false, false),
            (0o440, true, true),
            (0o640, true, true),
            (0o660, true, false),
            (0o644, true, false),
        ] {
            assert_eq!(Access { mode, is_given_by_root }.suits_a_key(), suits, "{mode:04o}");
        }
    }
}
