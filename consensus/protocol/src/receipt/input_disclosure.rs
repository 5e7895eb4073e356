//! The file that proves one sealed input of an application to a third party. The envelopes beside it stay closed.
//!
//! | field               | content                                                                            |
//! |---------------------|------------------------------------------------------------------------------------|
//! | `format`            | [`FORMAT`]                                                                         |
//! | `proof`             | a receipt, or the proof of a row                                                   |
//! | `key`               | the row that holds the envelope, in hexadecimal; empty for the input of the call   |
//! | `by`, `about`       | the envelope's labels                                                              |
//! | `value`, `blinding` | its opening, in hexadecimal                                                        |

use super::disclosure::{read_proof, stored};
use super::json::{Outline, embedded, hex_bytes, parse, pretty};
use super::{AnyReceipt, Facts, ProofFault, ReceiptError};
use crate::applications::{Answer, Request, RequestKind};
use crate::membership::Genesis;
use crate::outcome::Outcome;
use crate::sealing::inputs::{PATHS_MAX, Wrapped, envelopes_at, envelopes_in};
use crate::wire;
use conclave_crypto::digest::Digest;
use conclave_crypto::envelope::{Envelope, Opening};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// Names the format and its version.
const FORMAT: &str = "conclave disclosure, version 2";

/// A sealed input, and what proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InputDisclosure {
    /// The proof of the envelope.
    pub proof: AnyReceipt,
    /// The key whose value holds the envelope; empty if the input of the proven call holds it.
    pub key: Vec<u8>,
    /// The organization that the envelope names as its maker. That is a claim, unless the application has checked it.
    pub by: String,
    /// Its subject.
    pub about: String,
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
    by: String,
    about: String,
    #[serde(with = "hex_bytes")]
    value: Vec<u8>,
    blinding: Digest,
}

impl InputDisclosure {
    /// The disclosure of this envelope, which only [`Self::verify`] checks.
    #[must_use]
    pub fn new(proof: AnyReceipt, key: Vec<u8>, envelope: Wrapped, opening: Opening) -> Self {
        Self { proof, key, by: envelope.by, about: envelope.about, opening }
    }

    /// The envelopes that a proof with these facts shows in the value of a key, or with an empty key in the input of its call.
    #[must_use]
    pub fn envelopes(proof: &AnyReceipt, facts: &Facts, key: &[u8]) -> Vec<Wrapped> {
        texts(proof, facts, key).iter().flat_map(|text| envelopes_in(text)).collect()
    }

    /// As [`Self::envelopes`], each with its [path](envelopes_at).
    #[must_use]
    pub fn envelopes_with_paths(
        proof: &AnyReceipt,
        facts: &Facts,
        key: &[u8],
    ) -> Vec<(String, Wrapped)> {
        texts(proof, facts, key).iter().flat_map(|text| envelopes_at(text, &|_| true)).collect()
    }

    /// The [path](envelopes_at) of each field that holds the disclosed envelope, up to [`PATHS_MAX`].
    /// Labels alone do not tell a rate from a memo beside it.
    #[must_use]
    pub fn paths(&self, facts: &Facts) -> Vec<String> {
        let commitment = self.opening.call_commitment(&self.by, &self.about);
        let is_opened = |it: &Wrapped| {
            let found = it.bytes().and_then(|bytes| Some(Envelope::parse(&bytes)?.commitment));
            (&it.by, &it.about, found) == (&self.by, &self.about, Some(commitment))
        };
        let texts = texts(&self.proof, facts, &self.key);
        let found = texts.iter().flat_map(|text| envelopes_at(text, &is_opened));
        found.take(PATHS_MAX).map(|(path, _)| path).collect()
    }

    /// Checks the proof as [`AnyReceipt::verify`] does, and that it shows an envelope with these labels and this value. Returns
    /// the facts of the proof.
    ///
    /// # Errors
    /// [`ReceiptError`] that names what fails first.
    pub fn verify(&self, genesis: &Genesis, pins: &[AnyReceipt]) -> Result<Facts, ReceiptError> {
        let facts = self.proof.verify(genesis, pins)?;
        if self.paths(&facts).is_empty() {
            Err(ProofFault::InputDisclosure.into())
        } else {
            Ok(facts)
        }
    }

    /// The text form.
    #[must_use]
    pub fn to_json(&self) -> String {
        pretty(&Text {
            format: FORMAT.to_owned(),
            proof: &embedded(&self.proof.to_portable_json()),
            key: self.key.clone(),
            by: self.by.clone(),
            about: self.about.clone(),
            value: self.opening.value.clone(),
            blinding: self.opening.blinding.into(),
        })
    }

    /// Reads the text form; `None` if the text names another format.
    ///
    /// # Errors
    /// As [`AnyReceipt::from_json`], for the file and for its proof.
    pub fn from_json(json: &str) -> Result<Option<Self>, ReceiptError> {
        if parse::<Outline>(json)?.format != FORMAT {
            return Ok(None);
        }
        let Text { proof, key, by, about, value, blinding, .. } = parse(json)?;
        let opening = Opening::new(*blinding.as_bytes(), value);
        Ok(Some(Self { proof: read_proof(json, proof)?, key, by, about, opening }))
    }
}

/// The proven value of a key, or with an empty key the input of the proven call.
fn texts(proof: &AnyReceipt, facts: &Facts, key: &[u8]) -> Vec<Vec<u8>> {
    if key.is_empty() {
        Vec::from_iter(successful_input(proof).map(Vec::from))
    } else {
        stored(proof, facts, key)
    }
}

/// The input of the proven call. Anybody can have any input refused, so only a success counts.
fn successful_input(proof: &AnyReceipt) -> Option<&str> {
    let receipt = proof.request()?;
    let call =
        Request::decode(receipt.request.operations()?).filter(|it| it.kind == RequestKind::Call)?;
    let Outcome::Executed(answer) = wire::decode(&receipt.result, wire::FRAME_BYTES_MAX).ok()?
    else {
        return None;
    };
    Answer::decode(&answer)?.reply.is_ok().then_some(call.json)
}
