//! Private keys as files: PKCS#8 (RFC 5958) in PEM (RFC 7468), as `openssl genpkey -algorithm ed25519` writes them.
//!
//! Key files are written in version 1, without the public key, since OpenSSL 3.0 refuses to read version 2. Both
//! versions are read; a public key in a version 2 file must be the one that belongs to the private key. The DER of
//! version 1 has 48 bytes:
//!
//! | bytes | content                                                        |
//! |-------|----------------------------------------------------------------|
//! | 2     | `30 2e`: sequence of 46 bytes                                  |
//! | 3     | `02 01 00`: version 1                                          |
//! | 7     | `30 05 06 03 2b 65 70`: algorithm 1.3.101.112, Ed25519         |
//! | 4     | `04 22 04 20`: octet string that holds an octet string         |
//! | 32    | the seed                                                       |

use std::io;
use std::path::Path;

use ed25519_dalek::pkcs8::spki::der::pem::LineEnding;
use ed25519_dalek::pkcs8::{PrivateKeyInfoRef, SecretDocument};
use zeroize::Zeroizing;

use crate::key_file::KeyFile;
use crate::keys::{KeyError, PublicKey, SecretKey};

const DER_PREFIX: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

const LABEL: &str = "PRIVATE KEY";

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
        SecretDocument::try_from(&self.to_pkcs8_der()[..])
            .and_then(|document| document.to_pem(LABEL, LineEnding::LF))
            .expect("48 bytes of DER have a PEM form")
    }

    /// The key as PKCS#8 version 1, for libraries that take no other form, such as rustls.
    ///
    /// # Panics
    /// If the key is external.
    pub fn to_pkcs8_der(&self) -> Zeroizing<Vec<u8>> {
        let mut der = Zeroizing::new(Vec::with_capacity(DER_PREFIX.len() + 32));
        der.extend_from_slice(&DER_PREFIX);
        der.extend_from_slice(self.seed().expect("the key is not external"));
        der
    }
}

/// Reads the text of a key file. Says what is wrong without repeating any of it.
///
/// The document is taken apart here, and not by the ready-made conversion, since that one leaves copies of the seed in
/// memory that nobody zeroes.
fn parse(text: &str) -> Result<SecretKey, &'static str> {
    if let Some(reason) = mistaken_for_a_key(text) {
        return Err(reason);
    }
    let (label, document) =
        SecretDocument::from_pem(text).map_err(|_| "it is not one PEM document")?;
    if label != LABEL {
        return Err("it is a PEM document of another kind");
    }
    let info = PrivateKeyInfoRef::try_from(document.as_bytes())
        .map_err(|_| "the PEM document does not hold PKCS#8")?;
    let ed25519 = info.algorithm.oid == ed25519_dalek::ed25519::pkcs8::ALGORITHM_OID;
    if !ed25519 || info.algorithm.parameters.is_some() {
        return Err("it is a key for another algorithm");
    }
    let seed = info
        .private_key
        .as_bytes()
        .strip_prefix(&[0x04, 0x20])
        .and_then(|seed| <&[u8; 32]>::try_from(seed).ok())
        .ok_or("the private key does not have 32 bytes")?;
    let key = SecretKey::from_seed_ref(seed);
    match info.public_key {
        Some(stated) if stated.as_bytes() != Some(key.public().as_bytes()) => {
            Err("its public key does not belong to its private key")
        }
        _ => Ok(key),
    }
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
