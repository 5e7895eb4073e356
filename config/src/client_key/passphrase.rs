//! Gets a passphrase from a file or from the terminal. Arguments and the environment never hold one, because other
//! processes see those.

use super::{invalid, path_in};
use crate::error::ConfigError;
use crate::program::terminal::for_terminal;
use conclave_crypto::PublicKey;
use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use zeroize::Zeroizing;

/// The environment variable that names a file whose first line is the passphrase.
pub const PASSPHRASE_VARIABLE: &str = "CONCLAVE_PASSPHRASE_FILE";

/// The longest passphrase that `ssh-add` reads.
const BYTES_MAX: usize = 1023;

pub(super) const UTF16: &str =
    "the passphrase's file is in UTF-16, as PowerShell 5 writes it; save it as UTF-8";

const NOT_UTF8: &str = "the passphrase's file is not text in UTF-8; save it as UTF-8";

/// The passphrase of each key that this process has opened. A home's other keys have the same one, and are read much later. By
/// then nobody may be at the terminal, and a pipe cannot be read twice.
static OPENED: Mutex<BTreeMap<PublicKey, Passphrase>> = Mutex::new(BTreeMap::new());

/// A passphrase of 1 to 1,023 bytes, which are zeroed when it is dropped.
#[derive(Clone)]
pub struct Passphrase(Zeroizing<Vec<u8>>);

impl Passphrase {
    /// Takes these bytes, unless there are none or too many.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Option<Self> {
        let bytes = Zeroizing::new(bytes.into());
        (1..=BYTES_MAX).contains(&bytes.len()).then_some(Self(bytes))
    }

    /// Reads the first line of a file, which may be a pipe.
    ///
    /// # Errors
    /// When the file cannot be read, or the line is empty or too long.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        // A buffer that grew would leave copies in freed memory.
        let mut bytes = Zeroizing::new(Vec::with_capacity(2 * BYTES_MAX));
        File::open(path)
            .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|source| ConfigError::Read { path: path.to_path_buf(), source })?;
        let line = bytes.split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
        Self::checked(path, line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line))
    }

    /// As [`Self::read`], for a passphrase that is to be set.
    ///
    /// # Errors
    /// Also when the file is not in UTF-8, since nobody could type its bytes.
    pub fn read_new(path: &Path) -> Result<Self, ConfigError> {
        Self::read(path)?.typable(path)
    }

    /// The passphrase for the new key file `key`: from the file of [`PASSPHRASE_VARIABLE`], or else typed twice.
    ///
    /// # Errors
    /// As [`Self::read`] and [`Self::ask_twice`].
    pub fn for_new_key(key: &Path) -> Result<Self, ConfigError> {
        let ask = || Self::ask_twice(key, PASSPHRASE_VARIABLE);
        path_in(PASSPHRASE_VARIABLE)
            .map_or_else(ask, |file| Self::of_variable(&file)?.typable(&file))
    }

    /// Asks on the terminal for a new passphrase of `key`. `option` is the way to name a file instead.
    ///
    /// # Errors
    /// When there is no terminal, nothing is typed, or the two differ.
    pub fn ask_twice(key: &Path, option: &str) -> Result<Self, ConfigError> {
        let first = Self::ask("New passphrase", key, option)?;
        if Self::ask("Repeat the passphrase", key, option)?.0 != first.0 {
            return Err(invalid(key, "the two passphrases differ; try again"));
        }
        Ok(first)
    }

    /// The passphrase with which this process has last opened this key, if that had one.
    pub(crate) fn of_opened(key: PublicKey) -> Option<Self> {
        OPENED.lock().unwrap_or_else(PoisonError::into_inner).get(&key).cloned()
    }

    pub(super) fn remember(key: PublicKey, passphrase: Option<Self>) {
        let mut opened = OPENED.lock().unwrap_or_else(PoisonError::into_inner);
        opened.remove(&key);
        opened.extend(passphrase.map(|it| (key, it)));
    }

    pub(crate) fn for_key(key: &Path) -> Result<Self, ConfigError> {
        let ask = || Self::ask("Passphrase", key, PASSPHRASE_VARIABLE);
        path_in(PASSPHRASE_VARIABLE).map_or_else(ask, |file| Self::of_variable(&file))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Fails if it comes from a file in UTF-16. Such bytes still open a key that was encrypted with them.
    fn typable(self, path: &Path) -> Result<Self, ConfigError> {
        let why = if self.is_utf16() { UTF16 } else { NOT_UTF8 };
        let is_text = str::from_utf8(&self.0).is_ok_and(|text| !text.contains('\0'));
        if is_text { Ok(self) } else { Err(invalid(path, why)) }
    }

    pub(super) fn is_utf16(&self) -> bool {
        matches!(self.0[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
    }

    fn of_variable(file: &Path) -> Result<Self, ConfigError> {
        if !file.exists() {
            // The value is not shown, because it may be the passphrase itself.
            return Err(ConfigError::Option(format!(
                "{PASSPHRASE_VARIABLE} names no file that exists"
            )));
        }
        Self::read(file)
    }

    fn ask(prompt: &str, key: &Path, option: &str) -> Result<Self, ConfigError> {
        let prompt = format!("{prompt} for {}: ", key.display());
        let typed =
            rpassword::prompt_password(for_terminal(prompt.as_bytes())).map_err(|error| {
                if matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::UnexpectedEof)
                {
                    return invalid(key, "no passphrase was typed");
                }
                let cause = "there is no terminal on which to ask for the passphrase";
                invalid(key, format!("{cause}; name a file that holds it with {option}"))
            })?;
        Self::checked(key, typed)
    }

    fn checked(path: &Path, bytes: impl Into<Vec<u8>>) -> Result<Self, ConfigError> {
        Self::new(bytes).ok_or_else(|| {
            invalid(path, format!("the passphrase is empty or longer than {BYTES_MAX} bytes"))
        })
    }
}

impl fmt::Debug for Passphrase {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Passphrase")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_utf16_sets_no_passphrase_but_still_opens_a_key() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"\xff\xfea\0\r\0\n\0").unwrap();
        assert!(Passphrase::read_new(file.path()).unwrap_err().to_string().contains(UTF16));
        assert_eq!(Passphrase::read(file.path()).unwrap().as_bytes(), b"\xff\xfea\0");
    }

    #[test]
    fn only_a_file_in_utf8_sets_a_passphrase() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for other in [&b"gr\xfcn\r\n"[..], b"g\0r\0\r\0\n\0"] {
            std::fs::write(&file, other).unwrap();
            assert!(Passphrase::read_new(file.path()).unwrap_err().to_string().contains(NOT_UTF8));
        }
        std::fs::write(&file, "grün\r\n").unwrap();
        assert_eq!(Passphrase::read_new(file.path()).unwrap().as_bytes(), "grün".as_bytes());
    }
}
