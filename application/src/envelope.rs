//! Inputs that only chosen organizations can read, and that their sender can later reveal to everybody.

use crate::crypto::sha256;
use crate::{Caller, Refused};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The beginning of what a commitment hashes: the length of its domain, and the domain.
const DOMAIN: &[u8] = b"\x1bconclave/v1/call-commitment";

/// The digits of the commitment in [`Envelope::sealed`]. They follow a mark of 8 bytes and the id of a secret.
const COMMITMENT: Range<usize> = 80..144;

const MALFORMED: &str = "the envelope is malformed";

/// An encrypted value in an input, as `conclave call --wrap` makes it. It commits its sender to the value, which replicas
/// cannot read until they get the [`Opening`]. A field of this type is secret: clients send no plain value in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Envelope {
    /// The sealed prefix whose recipients can read it, if its sender is honest. Replicas cannot check that.
    pub prefix: String,
    /// The organization that has made it.
    pub by: String,
    /// The subject for which it was made, such as the id of an auction.
    pub about: String,
    /// The commitment and the ciphertext, in hexadecimal.
    pub sealed: String,
}

/// The plaintext of an [`Envelope`] with the proof that it belongs to that envelope, as `conclave sealed open --disclose` prints it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Opening {
    /// 32 random bytes in hexadecimal, which keep others from guessing the value.
    pub blinding: String,
    /// The value's JSON, as text, because the commitment covers its exact bytes.
    pub value: String,
}

impl Envelope {
    /// Checks that the caller's organization has made this envelope, for this subject. Otherwise a rival could submit a copy
    /// of it, and later a copy of its opening.
    ///
    /// # Errors
    /// If it names another organization or subject, or is malformed.
    pub fn check(&self, caller: &Caller, about: &str) -> Result<(), Refused> {
        if self.by != caller.organization {
            return Err(format!("the envelope was not made by {}", caller.organization).into());
        }
        if self.about != about {
            return Err(format!("the envelope is not about {about}").into());
        }
        let is_hex = self.sealed.bytes().all(|it| it.is_ascii_hexdigit());
        if is_hex { self.commitment().map(drop) } else { Err(MALFORMED.into()) }
    }

    /// The value to which this envelope commits.
    ///
    /// # Errors
    /// If the opening does not belong to this envelope, or the value is not a `T`.
    pub fn open<T: DeserializeOwned>(&self, opening: &Opening) -> Result<T, Refused> {
        let commitment = self.commitment()?;
        if from_hex(&opening.blinding)
            .is_none_or(|it| self.commit(&it, &opening.value) != commitment)
        {
            return Err("this is not the opening of the envelope".into());
        }
        serde_json::from_str(&opening.value)
            .map_err(|_| "the value in the envelope is not of the expected type".into())
    }

    /// An envelope with its opening, for tests. It hides nothing, and nobody can decrypt it.
    ///
    /// # Panics
    /// If JSON cannot express the value.
    #[must_use]
    pub fn for_test(by: &str, about: &str, value: &impl Serialize) -> (Self, Opening) {
        let value = serde_json::to_string(value).expect("JSON can express the value");
        let (prefix, sealed) = (format!("{by}/"), "0".repeat(COMMITMENT.start));
        let mut envelope = Self { prefix, by: by.to_owned(), about: about.to_owned(), sealed };
        let commitment = envelope.commit(&[0; 32], &value);
        envelope.sealed.extend(commitment.map(|byte| format!("{byte:02x}")));
        (envelope, Opening { blinding: "00".repeat(32), value })
    }

    fn commitment(&self) -> Result<[u8; 32], Refused> {
        self.sealed.get(COMMITMENT).and_then(from_hex).ok_or(MALFORMED.into())
    }

    fn commit(&self, blinding: &[u8; 32], value: &str) -> [u8; 32] {
        let mut bytes = DOMAIN.to_vec();
        for part in [blinding, self.by.as_bytes(), self.about.as_bytes(), value.as_bytes()] {
            bytes.extend_from_slice(&(part.len() as u64).to_le_bytes());
            bytes.extend_from_slice(part);
        }
        sha256(&bytes)
    }
}

fn from_hex(digits: &str) -> Option<[u8; 32]> {
    let mut bytes = [0_u8; 32];
    for (at, digit) in <&[u8; 64]>::try_from(digits.as_bytes()).ok()?.iter().enumerate() {
        bytes[at / 2] = bytes[at / 2] << 4 | char::from(*digit).to_digit(16)? as u8;
    }
    Some(bytes)
}
