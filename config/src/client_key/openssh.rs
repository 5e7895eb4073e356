//! Reads and writes OpenSSH's key files.

use super::invalid;
use super::passphrase::Passphrase;
use crate::error::ConfigError;
use conclave_crypto::{KeyFile, PublicKey, SecretKey};
use ssh_key::private::Ed25519Keypair;
use ssh_key::{Cipher, Kdf, LineEnding, PrivateKey};
use std::path::Path;
use zeroize::Zeroizing;

/// Rounds of bcrypt. Every command pays for them, as every guess does.
const ROUNDS: u32 = 24;

/// The half of a key that a file holds.
pub(super) enum Content {
    Public,
    Private(Box<PrivateKey>),
}

/// Returns `None` for a file that is not OpenSSH's.
pub(super) fn parse(file: &KeyFile) -> Result<Option<(PublicKey, Content)>, ConfigError> {
    let (path, text) = (file.path(), file.text());
    let damaged =
        |error| invalid(path, format!("this is not a valid OpenSSH key ({error}); copy it again"));
    let (public, content) = if text.starts_with("-----BEGIN OPENSSH") {
        let key = PrivateKey::from_openssh(text).map_err(damaged)?;
        file.require_private()?;
        (key.public_key().clone(), Content::Private(Box::new(key)))
    } else if ["ssh-", "ecdsa-", "sk-"].iter().any(|start| text.starts_with(start)) {
        if text.lines().count() > 1 {
            return Err(invalid(path, "this file has several lines; keep only that of one key"));
        }
        (ssh_key::PublicKey::from_openssh(text).map_err(damaged)?, Content::Public)
    } else {
        return Ok(None);
    };
    let key = public.key_data().ed25519().ok_or_else(|| {
        let (found, advice) = (public.algorithm(), "make one with `ssh-keygen -t ed25519`");
        invalid(path, format!("this key has the type {found}, not ssh-ed25519; {advice}"))
    })?;
    Ok(Some((PublicKey::from_bytes(key.0), content)))
}

/// Opens a private key, and asks for its passphrase if it has one and none is given.
pub(super) fn decrypt(
    path: &Path,
    key: &PrivateKey,
    given: Option<&Passphrase>,
) -> Result<SecretKey, ConfigError> {
    let plain = match given {
        _ if !key.is_encrypted() => Ok(key.clone()),
        Some(passphrase) => key.decrypt(passphrase.as_bytes()),
        None => key.decrypt(Passphrase::for_key(path)?.as_bytes()),
    };
    let pair = plain.as_ref().ok().and_then(|plain| plain.key_data().ed25519());
    pair.map(|pair| SecretKey::from_seed_ref(pair.private.as_ref()))
        .ok_or_else(|| invalid(path, "the passphrase is wrong, or the file is damaged"))
}

/// The text of a file with this key, which must not be external.
pub(super) fn encrypt(key: &SecretKey, passphrase: &Passphrase) -> Zeroizing<String> {
    let der = key.to_pkcs8_der();
    let pair = Ed25519Keypair::from_seed(der.last_chunk().expect("PKCS#8 ends with the seed"));
    let kdf = Kdf::Bcrypt { salt: rand::random::<[u8; 16]>().to_vec(), rounds: ROUNDS };
    PrivateKey::from(pair)
        .encrypt_with(Cipher::Aes256Ctr, kdf, rand::random(), passphrase.as_bytes())
        .and_then(|encrypted| encrypted.to_openssh(LineEnding::LF))
        .expect("a passphrase is never empty")
}
