//! The file with which the holder of a lock proves its token, and that the token is its own.
//!
//! Every client can fetch the holder's receipts from the ledger, so the holder adds a signature that never enters it.
//!
//! | field       | content                                                                            |
//! |-------------|------------------------------------------------------------------------------------|
//! | `format`    | [`FORMAT`]                                                                         |
//! | `created`   | the receipt of the call that created the claim's key; left out if it equals `held` |
//! | `held`      | the receipt of the call that found this key to be the oldest                       |
//! | `signature` | by the client of `created`, of kind [`kind::TOKEN`] and epoch 0, over these bytes  |
//!
//! | bytes  | content                                                         |
//! |--------|-----------------------------------------------------------------|
//! | 32, 32 | of `created`: the hash of its header, and its [`result_leaf`]   |
//! | 32, 32 | the same of `held`                                              |

use conclave_crypto::SigningError;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::{SecretKey, VerifyingKey};
use conclave_crypto::mistake;
use conclave_crypto::signature::{Signable, Signature, Signed};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::json::{Outline, embedded, parse, pretty, with_lines_of};
use super::{Receipt, ReceiptError};
use crate::kind;
use crate::message::result_leaf;

/// Names the format and its version.
const FORMAT: &str = "conclave token, version 1";

/// The beginning of the name of every version.
const FORMAT_PREFIX: &str = "conclave token,";

/// Two receipts of a claim, and a signature over both. Only a fence checks what they prove.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenFile {
    /// The receipt of the call that created the claim's key.
    pub created: Receipt,
    /// The receipt of the call that found this key to be the oldest. It is the same one unless the claim had to wait.
    pub held: Receipt,
    /// The signature of the client that created the key.
    pub signature: Signature,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text<'a> {
    format: String,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    created: Option<&'a RawValue>,
    #[serde(borrow)]
    held: &'a RawValue,
    signature: Signature,
}

/// The digests that the holder signs.
struct Statement([[Digest; 2]; 2]);

impl TokenFile {
    /// Signs two receipts. `key` has to be that of the client of `created`.
    ///
    /// # Errors
    /// When an external key does not sign.
    pub fn try_sign(
        created: Receipt,
        held: Receipt,
        key: &SecretKey,
    ) -> Result<Self, SigningError> {
        let signed = Signed::try_sign(Statement::of(&created, &held), key, &held.header.cluster)?;
        Ok(Self { created, held, signature: signed.signature })
    }

    /// Whether the client of [`Self::created`] has made the signature.
    #[must_use]
    pub fn is_signed_by_creator(&self) -> bool {
        let value = Statement::of(&self.created, &self.held);
        let signed = Signed { value, signature: self.signature };
        let is_signed_by = |client| {
            VerifyingKey::try_from(&client)
                .is_ok_and(|key| signed.verify(&key, &self.held.header.cluster).is_ok())
        };
        if mistake!("token-signed-by-the-asker") {
            return is_signed_by(self.held.request.key().client);
        }
        is_signed_by(self.created.request.key().client)
    }

    /// The receipt for which this file stands where one is expected: [`Self::held`].
    ///
    /// # Errors
    /// If the signature does not verify.
    pub fn receipt(&self) -> Result<&Receipt, ReceiptError> {
        if !self.is_signed_by_creator() {
            return Err(ReceiptError::Text(
                "the token file's signature does not verify".to_owned(),
            ));
        }
        Ok(&self.held)
    }

    /// The text form.
    #[must_use]
    pub fn to_json(&self) -> String {
        let embed = |receipt: &Receipt| embedded(&receipt.to_json());
        let created = (self.created != self.held).then(|| embed(&self.created));
        let text = Text {
            format: FORMAT.to_owned(),
            created: created.as_deref(),
            held: &embed(&self.held),
            signature: self.signature,
        };
        pretty(&text)
    }

    /// Reads the text form; `None` if the text does not name itself a token file, and so may be a receipt.
    ///
    /// # Errors
    /// As [`Receipt::from_json`], for the file and for each receipt in it.
    pub fn from_json(json: &str) -> Result<Option<Self>, ReceiptError> {
        let Outline { format, .. } = parse(json)?;
        if !format.starts_with(FORMAT_PREFIX) {
            return Ok(None);
        }
        if format != FORMAT {
            return Err(ReceiptError::Text(format!("the format is not {FORMAT:?}")));
        }
        let text: Text<'_> = parse(json)?;
        let held = read_embedded(json, text.held.get())?;
        let created = match text.created {
            Some(created) => read_embedded(json, created.get())?,
            None => held.clone(),
        };
        Ok(Some(Self { created, held, signature: text.signature }))
    }
}

impl Statement {
    fn of(created: &Receipt, held: &Receipt) -> Self {
        let name = |it: &Receipt| [it.header.hash(), result_leaf(&it.request.digest(), &it.result)];
        Self([name(created), name(held)])
    }
}

impl Signable for Statement {
    const KIND: u8 = kind::TOKEN;
    fn epoch(&self) -> u64 {
        0
    }
    fn body(&self) -> Vec<u8> {
        self.0.iter().flatten().flat_map(Digest::as_bytes).copied().collect()
    }
}

/// Reads a receipt that is a slice of `file`.
fn read_embedded(file: &str, receipt: &str) -> Result<Receipt, ReceiptError> {
    Receipt::from_attested_json(&with_lines_of(file, receipt))
}
