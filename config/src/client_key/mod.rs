//! The key of a client or owner. Its file says by its content which kind it is:
//!
//! | the file begins with                  | the private key is                        |
//! |---------------------------------------|-------------------------------------------|
//! | `-----BEGIN PRIVATE KEY-----`         | in the file, plain                        |
//! | `-----BEGIN OPENSSH PRIVATE KEY-----` | in the file, usually under a [`Passphrase`] |
//! | `ssh-ed25519`                         | in `ssh-agent`                            |
//!
//! Encrypted files have OpenSSH's format, so that `ssh-add` reads them and an existing key can move into an agent.
//!
//! Each kind opens as a [`SecretKey`]. An agent can fail at any time, so sign with [`SecretKey::try_sign`].

mod agent;
mod openssh;
mod passphrase;

pub use passphrase::{PASSPHRASE_VARIABLE, Passphrase};

use crate::error::ConfigError;
use crate::files::{complete, create_private_directory, directory_of, partial};
use conclave_crypto::{KeyFile, PublicKey, SecretKey};
use conclave_system::lock::DirectoryLock;
use openssh::Content;
use std::fs;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The name of the key's file in a home.
pub const FILE_NAME: &str = "key";

/// Where the key of a new home comes from.
#[derive(Clone, Copy, Debug)]
pub enum KeySource<'a> {
    /// A new key in a plain file.
    New,
    /// A new key under the passphrase of [`Passphrase::for_new_key`].
    NewWithPassphrase,
    /// A copy of this key file, of any kind.
    File(&'a Path),
}

/// The means to open a key, for programs that do not leave them to the environment.
#[derive(Debug, Default)]
pub struct KeyAccess {
    /// By default the passphrase is in the file that [`PASSPHRASE_VARIABLE`] names, or else typed on the terminal.
    pub passphrase: Option<Passphrase>,
    /// The agent's socket; by default `SSH_AUTH_SOCK`, or else on Windows the pipe of its service.
    pub agent: Option<PathBuf>,
}

/// Puts a key into `DIRECTORY/key`, and makes the directory if needed. A file that already has this key stays as it is.
///
/// # Errors
/// When the key cannot be opened, another key is there, or the file cannot be written.
pub fn create(directory: &Path, source: KeySource<'_>) -> Result<SecretKey, ConfigError> {
    let new = UnwrittenKey::new(directory, source)?;
    new.write(directory)?;
    Ok(new.key)
}

/// Opens `DIRECTORY/key`, with the default [`KeyAccess`].
///
/// # Errors
/// As [`read`].
pub fn open(directory: &Path) -> Result<SecretKey, ConfigError> {
    read(&directory.join(FILE_NAME), &KeyAccess::default())
}

/// Opens a key file of any kind.
///
/// # Errors
/// When the file has no Ed25519 key, the passphrase is wrong or missing, or the agent does not sign.
pub fn read(path: &Path, access: &KeyAccess) -> Result<SecretKey, ConfigError> {
    unlock(&KeyFile::read(path)?, access)
}

/// As [`read`] with the default [`KeyAccess`], but tries these passphrases before it asks for one.
pub(crate) fn read_trying<'a>(
    path: &Path,
    known: impl IntoIterator<Item = &'a Passphrase>,
) -> Result<SecretKey, ConfigError> {
    let file = KeyFile::read(path)?;
    let open = |passphrase| unlock(&file, &KeyAccess { passphrase, agent: None });
    known.into_iter().find_map(|it| open(Some(it.clone())).ok()).map_or_else(|| open(None), Ok)
}

/// The public key of a key file of any kind, which takes neither passphrase nor agent.
///
/// # Errors
/// When the file has no Ed25519 key.
pub fn public(path: &Path) -> Result<PublicKey, ConfigError> {
    let file = KeyFile::read(path)?;
    match openssh::parse(&file)? {
        Some((public, _)) => Ok(public),
        None => Ok(SecretKey::from_pem(&file)?.public()),
    }
}

/// Replaces the file of `key`, whole or not at all, by one under this passphrase, or by a plain one.
///
/// # Errors
/// When the key is in an agent, the file has another key, or it cannot be written.
pub fn set_passphrase(
    path: &Path,
    key: &SecretKey,
    passphrase: Option<&Passphrase>,
) -> Result<(), ConfigError> {
    let unwritten = |source| ConfigError::Write { path: path.to_path_buf(), source };
    // Replacing a symbolic link would leave the plain key where the link leads.
    let path = &fs::canonicalize(path).map_err(unwritten)?;
    require_in_file(path)?;
    if key.is_external() || public(path)? != key.public() {
        return Err(invalid(path, "this file has another key, and a key is never overwritten"));
    }
    let text = passphrase.map_or_else(|| key.to_pem(), |it| openssh::encrypt(key, it));
    // Two processes must not share the partial file.
    let _lock = DirectoryLock::take(directory_of(path)).map_err(unwritten)?;
    let (old, new) = (fs::metadata(path).map_err(unwritten)?, partial(path));
    let _ = fs::remove_file(&new);
    KeyFile::write_new(&new, &text)?;
    // If root changes the passphrase, the key's user must still be able to read the file.
    let kept = conclave_system::owner::inherit(&new, &old);
    kept.inspect_err(|_| drop(fs::remove_file(&new))).map_err(unwritten)?;
    complete(path)
}

/// Writes a key that is not in an agent to a new file, plain or under a passphrase.
pub(crate) fn write_new(
    path: &Path,
    key: &SecretKey,
    passphrase: Option<&Passphrase>,
) -> Result<(), ConfigError> {
    let text = passphrase.map_or_else(|| key.to_pem(), |it| openssh::encrypt(key, it));
    Ok(KeyFile::write_new(path, &text)?)
}

/// Checks that a key file holds the private key itself, so that it can have a passphrase.
///
/// # Errors
/// When the key is in an agent, or the file cannot be read.
pub fn require_in_file(path: &Path) -> Result<(), ConfigError> {
    if let Some((_, Content::Public)) = openssh::parse(&KeyFile::read(path)?)? {
        let text =
            "this key is in ssh-agent, so there is no secret here for a passphrase to protect";
        return Err(invalid(path, text));
    }
    Ok(())
}

/// A key with the text of its file, so that a caller can check and sign before it writes anything.
pub(crate) struct UnwrittenKey {
    pub(crate) key: SecretKey,
    text: Zeroizing<String>,
}

impl UnwrittenKey {
    pub(crate) fn new(directory: &Path, source: KeySource<'_>) -> Result<Self, ConfigError> {
        match source {
            KeySource::New => {
                let key = SecretKey::generate();
                Ok(Self { text: key.to_pem(), key })
            }
            KeySource::NewWithPassphrase => {
                let passphrase = Passphrase::for_new_key(&directory.join(FILE_NAME))?;
                let key = SecretKey::generate();
                Ok(Self { text: openssh::encrypt(&key, &passphrase), key })
            }
            KeySource::File(path) => {
                let file = KeyFile::read(path)?;
                let key = unlock(&file, &KeyAccess::default())?;
                Ok(Self { key, text: Zeroizing::new([file.text(), "\n"].concat()) })
            }
        }
    }

    pub(crate) fn write(&self, directory: &Path) -> Result<(), ConfigError> {
        if is_in(directory, self.key.public()) {
            return Ok(());
        }
        create_private_directory(directory)?;
        Ok(KeyFile::write_new(&directory.join(FILE_NAME), &self.text)?)
    }
}

/// Whether `DIRECTORY/key` has this key.
pub(crate) fn is_in(directory: &Path, key: PublicKey) -> bool {
    public(&directory.join(FILE_NAME)).is_ok_and(|found| found == key)
}

/// Whether a key file is encrypted.
pub(crate) fn has_passphrase(path: &Path) -> Result<bool, ConfigError> {
    let content = openssh::parse(&KeyFile::read(path)?)?;
    Ok(matches!(content, Some((_, Content::Private(key))) if key.is_encrypted()))
}

fn unlock(file: &KeyFile, access: &KeyAccess) -> Result<SecretKey, ConfigError> {
    let path = file.path();
    let (key, passphrase) = match openssh::parse(file)? {
        None => (SecretKey::from_pem(file)?, None),
        Some((public, Content::Public)) => {
            let socket = access.agent.clone().or_else(conclave_system::agent::usual);
            (agent::open(path, public, socket)?, None)
        }
        Some((_, Content::Private(key))) => {
            openssh::decrypt(path, &key, access.passphrase.as_ref())?
        }
    };
    Passphrase::remember(key.public(), passphrase);
    Ok(key)
}

/// The path in an environment variable, unless that is unset or empty.
fn path_in(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn invalid(path: &Path, message: impl Into<String>) -> ConfigError {
    ConfigError::Invalid { path: path.to_path_buf(), line: None, message: message.into() }
}
