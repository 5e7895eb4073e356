//! Reads and writes the file of a key, whatever its format, without exposing the secret to other users or leaving it in freed memory.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use conclave_system::files::{is_regular, sync_directory};
use conclave_system::private::{self, Access};
use zeroize::Zeroizing;

use crate::keys::{KeyError, PublicKey};

/// A key file has a few hundred bytes; a much larger one is something else, and is not read into memory.
const FILE_BYTES_MAX: usize = 16 * 1024;

/// The text of a key file, which is zeroed when this is dropped.
pub struct KeyFile {
    path: PathBuf,
    text: Zeroizing<String>,
    access: Access,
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
        if !is_regular(&file) {
            return Err(malformed("it is not a regular file".to_owned()));
        }
        // One buffer of full size from the start: growing it would leave copies of the key in freed memory.
        let mut text = Zeroizing::new(vec![0; FILE_BYTES_MAX + 1]);
        let length = read_up_to(&mut file, &mut text).map_err(read)?;
        if length > FILE_BYTES_MAX {
            return Err(malformed(format!("it is larger than {FILE_BYTES_MAX} bytes")));
        }
        if text.starts_with(&[0xff, 0xfe]) {
            let reason = "it is in UTF-16, as PowerShell 5 writes it, so save it as UTF-8";
            return Err(malformed(reason.to_owned()));
        }
        let text = std::str::from_utf8(&text[..length])
            .map_err(|_| malformed("it is not text in UTF-8".to_owned()))?;
        let text = Zeroizing::new(bare_lines(text));
        Ok(Self { path: path.to_path_buf(), text, access: Access::of(&file).map_err(read)? })
    }

    /// The path from which it was read.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its text, as [`bare_lines`] leaves it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Checks that the file is fit for a private key.
    ///
    /// # Errors
    /// When other users can reach the file.
    pub fn require_private(&self) -> Result<(), KeyError> {
        if !self.access.suits_a_key() {
            return Err(KeyError::Permissions { path: self.path.clone(), mode: self.access.mode });
        }
        Ok(())
    }

    /// Writes a new key file that only its user can reach, and returns once it is on disk.
    ///
    /// # Errors
    /// When there is a file already, or it cannot be written. No half-written file stays behind.
    pub fn write_new(path: &Path, text: &str) -> Result<(), KeyError> {
        let write = |source: io::Error| KeyError::Write { path: path.to_path_buf(), source };
        let mut file = private::create_new(path).map_err(|source| {
            match source.kind() == io::ErrorKind::AlreadyExists {
                true => KeyError::Exists { path: path.to_path_buf() },
                false => write(source),
            }
        })?;
        let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
        if let Err(source) = written {
            // The first error is the one that tells the operator something.
            let _ = std::fs::remove_file(path);
            return Err(write(source));
        }
        // The name of the file is durable only with its directory.
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_directory(parent.unwrap_or(Path::new("."))).map_err(write)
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
