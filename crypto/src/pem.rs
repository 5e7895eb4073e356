//! Private keys as files: PKCS#8 (RFC 5958) in PEM (RFC 7468), as `openssl genpkey -algorithm ed25519` writes them.
//!
//! Key files are written in version 1, without the public key, since OpenSSL 3.0 refuses to read version 2. Both
//! versions are read; a public key in a version 2 file must be the one that belongs to the private key.

use std::io;
use std::path::Path;

use ed25519_dalek::SigningKey;
use ed25519_dalek::pkcs8::spki::der::pem::LineEnding;
use ed25519_dalek::pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _, KeypairBytes};
use zeroize::Zeroizing;

use crate::key_file::KeyFile;
use crate::keys::{KeyError, PublicKey, SecretKey};

impl SecretKey {
    /// Reads a plain key file.
    ///
    /// # Errors
    /// When it cannot be read, when its mode lets other users reach it, or when it holds something else than one Ed25519
    /// key. Each error names the file and what to do.
    pub fn read_pem(path: impl AsRef<Path>) -> Result<Self, KeyError> {
        Self::from_pem(&KeyFile::read(path.as_ref())?)
    }

    /// As [`Self::read_pem`], for a file that has been read.
    ///
    /// # Errors
    /// As [`Self::read_pem`].
    pub fn from_pem(file: &KeyFile) -> Result<Self, KeyError> {
        let key = parse(file.text()).map_err(|reason| KeyError::Malformed {
            path: file.path().to_path_buf(),
            reason: reason.to_owned(),
        })?;
        // The mode is checked last: no `chmod` helps a file that holds no private key.
        file.require_private().map(|()| key)
    }

    /// Writes a new key file with mode 0600, and returns once it is on disk.
    ///
    /// # Errors
    /// When there is a file already, or it cannot be written. No half-written file stays behind.
    pub fn write_pem(&self, path: impl AsRef<Path>) -> Result<(), KeyError> {
        let path = path.as_ref();
        if self.is_external() {
            let source = io::Error::other("the private key is outside this process");
            return Err(KeyError::Write { path: path.to_path_buf(), source });
        }
        KeyFile::write_new(path, &self.to_pem())
    }

    /// The text of a plain key file.
    ///
    /// # Panics
    /// If the key is external.
    pub fn to_pem(&self) -> Zeroizing<String> {
        self.version_1().to_pkcs8_pem(LineEnding::LF).expect("a seed has a PEM form")
    }

    /// The key as PKCS#8 version 1, for libraries that take no other form, such as rustls.
    ///
    /// # Panics
    /// If the key is external.
    pub fn to_pkcs8_der(&self) -> Zeroizing<Vec<u8>> {
        self.version_1().to_pkcs8_der().expect("a seed has a DER form").to_bytes()
    }

    fn version_1(&self) -> KeypairBytes {
        KeypairBytes {
            secret_key: *self.seed().expect("the key is not external"),
            public_key: None,
        }
    }
}

/// Reads the text of a key file. Says what is wrong without repeating any of it.
fn parse(text: &str) -> Result<SecretKey, &'static str> {
    let key = SigningKey::from_pkcs8_pem(text).map_err(|_| {
        mistaken_for_a_key(text).unwrap_or("it is damaged, or is not an Ed25519 key in PKCS#8")
    })?;
    Ok(SecretKey::from_seed_ref(key.as_bytes()))
}

/// Recognizes what people give in place of a private key.
fn mistaken_for_a_key(text: &str) -> Option<&'static str> {
    let begins = |start| text.starts_with(start);
    if text.is_empty() {
        Some("it is empty")
    } else if text.parse::<PublicKey>().is_ok() || begins("-----BEGIN PUBLIC KEY-----") {
        Some(
            "it looks like a public key, which belongs in the genesis; use the file that `conclave-node keygen --out` wrote",
        )
    } else if begins("ssh-") || begins("-----BEGIN OPENSSH") {
        Some(
            "it is an SSH key or has a passphrase, which suits a client or owner (`conclave init --key`), but a replica's key has to be a plain file",
        )
    } else if begins("PuTTY-User-Key-File") || begins("---- BEGIN SSH2") {
        Some("it has PuTTY's format; let PuTTYgen export it as an OpenSSH key")
    } else if begins("-----BEGIN ENCRYPTED") {
        Some("it is encrypted; decrypt it with `openssl pkey`")
    } else {
        None
    }
}
