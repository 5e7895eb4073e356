//! The file that proves one sealed value to a third party. It opens the value's commitment, and so reveals no key.
//!
//! | field      | content                                                                  |
//! |------------|--------------------------------------------------------------------------|
//! | `format`   | [`FORMAT`]                                                               |
//! | `proof`    | the receipt of a request that wrote the envelope, or the proof of its row |
//! | `key`      | the key, in hexadecimal                                                  |
//! | `value`    | the plain value, in hexadecimal                                          |
//! | `blinding` | the blinding factor, in hexadecimal                                      |

use super::json::{Outline, embedded, hex_bytes, parse, pretty, with_lines_of};
use super::{AnyReceipt, Facts, ProofFault, ReceiptError};
use crate::key_changes::{KeyChange, changes_of};
use crate::kv::{HasValues as _, Transaction};
use crate::membership::Genesis;
use crate::wire;
use conclave_crypto::digest::Digest;
use conclave_crypto::envelope::{Envelope, Opening};
use conclave_crypto::mistake;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// Names the format and its version.
const FORMAT: &str = "conclave disclosure, version 1";

/// The beginning of the name of every version.
const FORMAT_PREFIX: &str = "conclave disclosure,";

/// A sealed value, and what proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disclosure {
    /// The proof of the envelope.
    pub proof: AnyReceipt,
    /// The key.
    pub key: Vec<u8>,
    /// The value and its blinding factor.
    pub opening: Opening,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text<'a> {
    format: String,
    #[serde(borrow)]
    proof: &'a RawValue,
    #[serde(with = "hex_bytes")]
    key: Vec<u8>,
    #[serde(with = "hex_bytes")]
    value: Vec<u8>,
    blinding: Digest,
}

impl Disclosure {
    /// The disclosure of this value of a key, which only [`Self::verify`] checks.
    #[must_use]
    pub fn new(proof: AnyReceipt, key: Vec<u8>, opening: Opening) -> Self {
        Self { proof, key, opening }
    }

    /// Checks the proof as [`AnyReceipt::verify`] does, and that it shows this value of this key. Returns the facts of the proof.
    ///
    /// # Errors
    /// [`ReceiptError`] that names what fails first.
    pub fn verify(&self, genesis: &Genesis, pins: &[AnyReceipt]) -> Result<Facts, ReceiptError> {
        let facts = self.proof.verify(genesis, pins)?;
        let commitment = self.opening.commitment(&self.key);
        let is_opened =
            |value: &Vec<u8>| Envelope::parse(value).is_some_and(|it| it.commitment == commitment);
        if stored(&self.proof, &facts, &self.key).iter().any(is_opened) {
            Ok(facts)
        } else {
            Err(ProofFault::Disclosure.into())
        }
    }

    /// The text form, which JavaScript can parse and write again.
    #[must_use]
    pub fn to_json(&self) -> String {
        pretty(&Text {
            format: FORMAT.to_owned(),
            proof: &embedded(&self.proof.to_portable_json()),
            key: self.key.clone(),
            value: self.opening.value.clone(),
            blinding: self.opening.blinding.into(),
        })
    }

    /// Reads the text form; `None` if the text does not name itself a disclosure, and so may be a receipt.
    ///
    /// # Errors
    /// As [`AnyReceipt::from_json`], for the file and for its proof.
    pub fn from_json(json: &str) -> Result<Option<Self>, ReceiptError> {
        let Outline { format, .. } = parse(json)?;
        if !format.starts_with(FORMAT_PREFIX) {
            return Ok(None);
        }
        if format != FORMAT {
            return Err(ReceiptError::Text(format!("the format is not {FORMAT:?}")));
        }
        let Text { proof, key, value, blinding, .. } = parse(json)?;
        let proof = read_proof(json, proof)?;
        Ok(Some(Self::new(proof, key, Opening::new(*blinding.as_bytes(), value))))
    }
}

/// The value that the key is proven to have had. No reader ever saw a put in a branch that did not run, or one that its own
/// request has undone.
pub(super) fn stored(proof: &AnyReceipt, facts: &Facts, key: &[u8]) -> Vec<Vec<u8>> {
    if let Facts::Value(facts) = facts {
        let entry = facts.entry.iter().filter(|entry| entry.key == key);
        return entry.map(|entry| entry.value.clone()).collect();
    }
    let Some(receipt) = proof.request() else { return Vec::new() };
    if mistake!("disclosure-of-any-branch") {
        let operations = receipt.request.operations().unwrap_or_default();
        let mut asked: Transaction = wire::decode(operations, usize::MAX).unwrap_or_default();
        return asked.puts_mut().into_iter().map(|(_, value)| value.clone()).collect();
    }
    match changes_of(key, &receipt.request, &receipt.result).pop() {
        Some(KeyChange::Put { value, .. }) => vec![value],
        Some(KeyChange::Delete) | None => Vec::new(),
    }
}

/// Reads the proof within the text of a disclosure.
pub(super) fn read_proof(json: &str, proof: &RawValue) -> Result<AnyReceipt, ReceiptError> {
    let proof = AnyReceipt::from_json(&with_lines_of(json, proof.get()))?;
    if let AnyReceipt::Token(_) = proof {
        return Err(ReceiptError::Text("its proof is a token file".to_owned()));
    }
    Ok(proof)
}
