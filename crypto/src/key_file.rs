//! Reads and writes the file of a key, whatever its format, without exposing the secret to other users or leaving it in freed memory.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::keys::{KeyError, PublicKey};

/// A key file has a few hundred bytes; a much larger one is something else, and is not read into memory.
const FILE_BYTES_MAX: usize = 16 * 1024;

/// The text of a key file, which is zeroed when this is dropped.
pub struct KeyFile {
    path: PathBuf,
    text: Zeroizing<String>,
    mode: u32,
    owner: u32,
}

/// The text without the changes that mail, editors and secret stores make: a byte order mark, empty lines, white space around a
/// line, and different line endings. The last line has no end.
#[must_use]
pub fn bare_lines(text: &str) -> String {
    let lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']).map(str::trim);
    // One allocation, so that no copy of a key stays in freed memory.
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

impl KeyFile {
    /// Reads the file.
    ///
    /// # Errors
    /// When it cannot be read, or is not a short text.
    pub fn read(path: &Path) -> Result<Self, KeyError> {
        let malformed = |reason: String| KeyError::Malformed { path: path.to_path_buf(), reason };
        let read = |source: io::Error| KeyError::Read { path: path.to_path_buf(), source };

        let mut file = File::open(path).map_err(|error| read(explained(path, error)))?;
        // The mode is asked of the open file, so that nobody can swap the file after the check.
        let metadata = file.metadata().map_err(read)?;
        if !metadata.is_file() {
            return Err(malformed("it is not a regular file".to_owned()));
        }
        // One buffer of full size from the start: growing it would leave copies of the key in freed memory.
        let mut text = Zeroizing::new(vec![0; FILE_BYTES_MAX + 1]);
        let length = read_up_to(&mut file, &mut text).map_err(read)?;
        if length > FILE_BYTES_MAX {
            return Err(malformed(format!("it is larger than {FILE_BYTES_MAX} bytes")));
        }
        let text = std::str::from_utf8(&text[..length])
            .map_err(|_| malformed("it is not text in UTF-8".to_owned()))?;
        let text = Zeroizing::new(bare_lines(text));
        let (mode, owner) = (metadata.permissions().mode() & 0o7777, metadata.uid());
        Ok(Self { path: path.to_path_buf(), text, mode, owner })
    }

    /// The path from which it was read.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its text, as [`bare_lines`] leaves it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Checks that the file's mode is fit for a private key.
    ///
    /// # Errors
    /// When other users can reach the file.
    pub fn require_private(&self) -> Result<(), KeyError> {
        if is_exposed(self.mode, self.owner, rustix::process::geteuid().as_raw()) {
            return Err(KeyError::Permissions { path: self.path.clone(), mode: self.mode });
        }
        Ok(())
    }

    /// Writes a new key file with mode 0600, and returns once it is on disk.
    ///
    /// # Errors
    /// When there is a file already, or it cannot be written. No half-written file stays behind.
    pub fn write_new(path: &Path, text: &str) -> Result<(), KeyError> {
        let write = |source: io::Error| KeyError::Write { path: path.to_path_buf(), source };
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(
                |source| match source.kind() == io::ErrorKind::AlreadyExists {
                    true => KeyError::Exists { path: path.to_path_buf() },
                    false => write(source),
                },
            )?;
        let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
        if let Err(source) = written {
            // The first error is the one that tells the operator something.
            let _ = std::fs::remove_file(path);
            return Err(write(source));
        }
        // The name of the file is durable only with its directory.
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new("."))).and_then(|dir| dir.sync_all()).map_err(write)
    }
}

/// Explains a file that is not found because a public key was typed in place of its path.
fn explained(path: &Path, error: io::Error) -> io::Error {
    let is_key = path.to_str().is_some_and(|text| text.parse::<PublicKey>().is_ok());
    if is_key && error.kind() == io::ErrorKind::NotFound {
        let reason =
            "this looks like a public key, but the path of the private key's file is needed";
        return io::Error::new(error.kind(), reason);
    }
    error
}

/// Whether a key file lets others reach the key. Orchestrators mount secrets as files of root which the process may read
/// by its group; anywhere else a group has other members.
fn is_exposed(mode: u32, owner: u32, user: u32) -> bool {
    let mounted = owner == 0 && user != 0;
    mode & if mounted { 0o037 } else { 0o077 } != 0
}

/// Fills `buffer` as far as the file reaches.
fn read_up_to(file: &mut File, buffer: &mut [u8]) -> io::Result<usize> {
    let mut length = 0;
    while length < buffer.len() {
        match file.read(&mut buffer[length..]) {
            Ok(0) => break,
            Ok(count) => length += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use super::is_exposed;

    #[test]
    fn a_key_that_its_group_can_read_is_accepted_only_if_root_owns_it() {
        let (root, node) = (0, 1000);
        for (mode, owner, user, exposed) in [
            (0o600, node, node, false),
            (0o640, node, node, true),
            (0o604, node, node, true),
            (0o440, root, node, false),
            (0o640, root, node, false),
            (0o660, root, node, true),
            (0o644, root, node, true),
            (0o440, root, root, true),
        ] {
            assert_eq!(is_exposed(mode, owner, user), exposed, "{mode:04o} of {owner} for {user}");
        }
    }
}
