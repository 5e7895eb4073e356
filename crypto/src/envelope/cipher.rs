//! Encrypts and decrypts envelopes. A verifier needs only their commitments.

use super::{END, Envelope, HEADER_BYTES, MARK, Opening, Secret, TAG_BYTES, sealed_bytes};
use crate::digest::{Digest, digest};
use crate::mistake;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;

impl Secret {
    /// The envelope of the value of this key.
    #[must_use]
    pub fn seal(&self, key: &[u8], opening: &Opening) -> Vec<u8> {
        self.encrypt(&opening.commitment(key), opening)
    }

    /// As [`Self::seal`], with a commitment that the caller has computed. It has to cover all of `opening`, or two plaintexts
    /// would share a key and a nonce.
    ///
    /// # Panics
    /// If the value has 256 GiB or more.
    #[must_use]
    pub fn encrypt(&self, commitment: &Digest, Opening { blinding, value }: &Opening) -> Vec<u8> {
        let bytes = sealed_bytes(value.len());
        let mut envelope = Vec::with_capacity(bytes);
        for part in [&MARK[..], self.id.as_bytes(), commitment.as_bytes(), blinding, value, &[END]]
        {
            envelope.extend_from_slice(part);
        }
        envelope.resize(bytes - TAG_BYTES, 0);
        let (cipher, nonce) = self.cipher(commitment);
        let tag =
            cipher.seal_in_place_separate_tag(nonce, Aad::empty(), &mut envelope[HEADER_BYTES..]);
        envelope.extend_from_slice(tag.expect("the value fits into memory").as_ref());
        envelope
    }

    fn cipher(&self, commitment: &Digest) -> (LessSafeKey, Nonce) {
        let label = digest("sealed-key", &[commitment.as_bytes()]);
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &*self.bytes), label.as_bytes());
        let key = UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).expect("32 bytes");
        (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12]))
    }
}

impl Envelope<'_> {
    /// Decrypts the value of this key; `None` if the envelope is damaged, or belongs to another key or secret.
    #[must_use]
    pub fn open(&self, secret: &Secret, key: &[u8]) -> Option<Opening> {
        self.decrypt(secret, |opening| opening.commitment(key))
    }

    /// As [`Self::open`], with the function by which the sender had to compute the commitment.
    #[must_use]
    pub fn decrypt(
        &self,
        secret: &Secret,
        commit: impl FnOnce(&Opening) -> Digest,
    ) -> Option<Opening> {
        let (cipher, nonce) = secret.cipher(&self.commitment);
        let mut buffer = self.ciphertext.to_vec();
        let plaintext = cipher.open_in_place(nonce, Aad::empty(), &mut buffer).ok()?;
        let (blinding, padded) = plaintext.split_first_chunk()?;
        let value = padded[..=padded.iter().rposition(|byte| *byte != 0)?].strip_suffix(&[END])?;
        let opening = Opening::new(*blinding, value.to_vec());
        // Otherwise a writer could show the recipients one value, and disclose another.
        let is_committed = commit(&opening) == self.commitment || mistake!("commitment-unchecked");
        is_committed.then_some(opening)
    }
}
