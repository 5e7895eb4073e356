//! Reads and writes OpenSSH's key files.
//!
//! `ssh-key` reads a private key only with the line length and the padding that OpenSSH writes. OpenSSH itself accepts any, and
//! PuTTYgen, Terraform and Python use others. So the fields of `PROTOCOL.key` are read here, and `ssh-key` only decrypts.

use super::invalid;
use super::passphrase::Passphrase;
use crate::error::ConfigError;
use conclave_crypto::{KeyFile, PublicKey, SecretKey};
use ssh_key::private::{Ed25519Keypair, Ed25519PrivateKey};
use ssh_key::public::Ed25519PublicKey;
use ssh_key::{Cipher, Kdf, LineEnding, PrivateKey};
use std::path::Path;
use zeroize::Zeroizing;

const BEGIN: &str = "-----BEGIN OPENSSH PRIVATE KEY-----";
const END: &str = "-----END OPENSSH PRIVATE KEY-----";

/// Rounds of bcrypt. Every command pays for them, as every guess does.
const ROUNDS: u32 = 24;

/// The half of a key that a file holds.
pub(super) enum Content {
    Public,
    Private(Box<Private>),
}

/// The private half of a key, as its file has it.
pub(super) struct Private {
    public: ssh_key::PublicKey,
    cipher: Cipher,
    kdf: Kdf,
    /// The key with its comment and padding, encrypted unless the cipher is none.
    section: Zeroizing<Vec<u8>>,
    tag: Option<ssh_key::cipher::Tag>,
}

/// The fields of SSH's encoding that are left to read.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

impl<'a> Fields<'a> {
    fn number(&mut self) -> Option<u32> {
        self.0.split_off(..4)?.try_into().ok().map(u32::from_be_bytes)
    }

    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()? as usize;
        self.0.split_off(..length)
    }
}

/// A field of SSH's encoding.
pub(super) fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

impl Private {
    fn parse(text: &str) -> Option<Self> {
        let lines = text.strip_prefix(BEGIN)?.strip_suffix(END)?.split_ascii_whitespace();
        let encoded = Zeroizing::new(lines.collect::<Vec<_>>().concat());
        let bytes = Zeroizing::new(data_encoding::BASE64.decode(encoded.as_bytes()).ok()?);
        let mut fields = Fields(bytes.strip_prefix(b"openssh-key-v1\0")?);
        let cipher = Cipher::new(str::from_utf8(fields.bytes()?).ok()?).ok()?;
        let kdf = match (fields.bytes()?, Fields(fields.bytes()?)) {
            (b"none", _) if cipher.is_none() => Kdf::None,
            (b"bcrypt", mut options) => {
                Kdf::Bcrypt { salt: options.bytes()?.to_vec(), rounds: options.number()? }
            }
            _ => return None,
        };
        fields.number().filter(|keys| *keys == 1)?;
        let public = ssh_key::PublicKey::from_bytes(fields.bytes()?).ok()?;
        let section = Zeroizing::new(fields.bytes()?.to_vec());
        Some(Self { public, cipher, kdf, section, tag: fields.0.try_into().ok() })
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.cipher.is_some()
    }

    /// `None` unless the passphrase leads to the private half of the file's public key.
    fn open(&self, passphrase: &[u8]) -> Option<SecretKey> {
        let mut section = self.section.clone();
        if self.is_encrypted() {
            let (key, iv) = self.kdf.derive_key_and_iv(self.cipher, passphrase).ok()?;
            self.cipher.decrypt(&key, &iv, &mut section, self.tag).ok()?;
        }
        // After two check numbers come the key's type, its public half, and its seed with the public half once more.
        let mut fields = Fields(section.get(8..)?);
        let [_, _, pair] = [(); 3].map(|()| fields.bytes());
        let key = SecretKey::from_seed_ref(pair?.first_chunk()?);
        (*key.public().as_bytes() == self.public.key_data().ed25519()?.0).then_some(key)
    }
}

/// Returns `None` for a file that is not OpenSSH's.
pub(super) fn parse(file: &KeyFile) -> Result<Option<(PublicKey, Content)>, ConfigError> {
    let (path, text) = (file.path(), file.text());
    let damaged = || invalid(path, "this is not a valid OpenSSH key; copy it again");
    let (public, content) = if text.starts_with("-----BEGIN OPENSSH") {
        let key = Private::parse(text).ok_or_else(damaged)?;
        file.require_private()?;
        (key.public.clone(), Content::Private(Box::new(key)))
    } else if ["ssh-", "ecdsa-", "sk-"].iter().any(|start| text.starts_with(start)) {
        if text.lines().count() > 1 {
            return Err(invalid(path, "this file has several lines; keep only that of one key"));
        }
        (ssh_key::PublicKey::from_openssh(text).map_err(|_| damaged())?, Content::Public)
    } else {
        return Ok(None);
    };
    let key = public.key_data().ed25519().ok_or_else(|| {
        let (found, advice) = (public.algorithm(), "make one with `ssh-keygen -t ed25519`");
        invalid(path, format!("this key has the type {found}, not ssh-ed25519; {advice}"))
    })?;
    Ok(Some((PublicKey::from_bytes(key.0), content)))
}

/// Opens a private key, and asks for its passphrase if it has one and none is given. Returns that passphrase too.
pub(super) fn decrypt(
    path: &Path,
    key: &Private,
    given: Option<&Passphrase>,
) -> Result<(SecretKey, Option<Passphrase>), ConfigError> {
    if !key.is_encrypted() {
        let damaged = || invalid(path, "the key is damaged; copy it again");
        return Ok((key.open(&[]).ok_or_else(damaged)?, None));
    }
    let passphrase = given.cloned().map_or_else(|| Passphrase::for_key(path), Ok)?;
    let wrong = "the passphrase is wrong, or the file is damaged";
    let why = if passphrase.is_utf16() { super::passphrase::UTF16 } else { wrong };
    Ok((key.open(passphrase.as_bytes()).ok_or_else(|| invalid(path, why))?, Some(passphrase)))
}

/// The text of a file with this key, which must not be external.
pub(super) fn encrypt(key: &SecretKey, passphrase: &Passphrase) -> Zeroizing<String> {
    let der = key.to_pkcs8_der();
    let private =
        Ed25519PrivateKey::from_bytes(der.last_chunk().expect("PKCS#8 ends with the seed"));
    let pair = Ed25519Keypair { public: Ed25519PublicKey(*key.public().as_bytes()), private };
    let kdf = Kdf::Bcrypt { salt: rand::random::<[u8; 16]>().to_vec(), rounds: ROUNDS };
    PrivateKey::from(pair)
        .encrypt_with(Cipher::Aes256Ctr, kdf, rand::random(), passphrase.as_bytes())
        .and_then(|encrypted| encrypted.to_openssh(LineEnding::LF))
        .expect("a passphrase is never empty")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file as another program may write it, with a comment that is not UTF-8.
    fn file(cipher: Cipher, padding: u8, width: usize) -> String {
        let public = *SecretKey::from_seed_ref(&[7; 32]).public().as_bytes();
        let blob = [with_length(b"ssh-ed25519"), with_length(&public)].concat();
        let pair = with_length(&[[7; 32], public].concat());
        let mut section = [&[9; 8], &blob[..], &pair, &with_length(b"Andr\xe9e's work")].concat();
        section.extend(1..=padding);
        let (mut kdf, mut options, mut tag) = (&b"none"[..], Vec::new(), None);
        if cipher.is_some() {
            (kdf, options) = (b"bcrypt", [with_length(b"salt"), vec![0, 0, 0, 1]].concat());
            let bcrypt = Kdf::Bcrypt { salt: b"salt".to_vec(), rounds: 1 };
            let (key, iv) = bcrypt.derive_key_and_iv(cipher, "right").unwrap();
            tag = cipher.encrypt(&key, &iv, &mut section).unwrap();
        }
        let head = [cipher.as_str().as_bytes(), kdf, &options].map(with_length).concat();
        let body = [&blob, &section].map(|it| with_length(it)).concat();
        let mut bytes = [b"openssh-key-v1\0", &head[..], &[0, 0, 0, 1], &body].concat();
        bytes.extend(tag.into_iter().flatten());
        let encoded = data_encoding::BASE64.encode(&bytes);
        let lines = encoded.as_bytes().chunks(width).map(String::from_utf8_lossy);
        format!("{BEGIN}\n{}\n{END}", lines.collect::<Vec<_>>().join("\n"))
    }

    #[test]
    fn a_key_is_read_with_any_line_length_padding_and_cipher() {
        let expected = SecretKey::from_seed_ref(&[7; 32]).public();
        for (cipher, padding, width) in [
            (Cipher::None, 0, 64),
            (Cipher::None, 8, 76),
            (Cipher::None, 16, 1000),
            (Cipher::Aes256Ctr, 16, 64),
            (Cipher::Aes256Cbc, 16, 64),
            (Cipher::Aes256Gcm, 0, 70),
        ] {
            let key = Private::parse(&file(cipher, padding, width)).unwrap();
            assert_eq!(key.open(b"right").map(|it| it.public()), Some(expected), "{cipher}");
            assert_eq!(key.open(b"wrong").is_none(), cipher.is_some(), "{cipher}");
        }
    }
}
