//! The text form: JSON, readable, and with one meaning only.
//!
//! | field          | content                                                                    |
//! |----------------|----------------------------------------------------------------------------|
//! | `format`       | [`FORMAT`], or [`SECOND_FORMAT`]                                           |
//! | `reading`      | what it says, in words; follows from the rest                              |
//! | `request`      | the request's fields; its signed bytes are their canonical encoding        |
//! | `bundle`       | only if the request is in a bundle: its salt and its path there            |
//! | `signature`    | the client's, over the request or the root of its bundle                   |
//! | `result`       | the outcome's canonical encoding                                           |
//! | `path`         | position, number of leaves, siblings                                       |
//! | `block`        | the header                                                                 |
//! | `attestations` | replica and signature, f+1 times                                           |
//! | `epochs`       | changes of members: header, certificate, members                           |
//!
//! Bytes, digests, keys and signatures are lower-case hexadecimal. White space, the order of fields and the escapes in
//! strings are free, because databases and tools write JSON anew. Every field and value has to be what `to_json`
//! writes, or wrote in an earlier release.

use super::{RECEIPT_BYTES_MAX, Receipt, ReceiptError, reading};
use crate::common::bundle::BundlePath;
use crate::common::epoch_chain::EpochLink;
use crate::common::message::{BlockHeader, Request, RequestBody, SignedRequest};
use crate::common::tagged;
use crate::common::types::{ClientId, ReplicaId, RequestNumber, SessionId};
use crate::common::wire;
use conclave_crypto::merkle::MerklePath;
use conclave_crypto::signature::Signature;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Names the format and its version.
const FORMAT: &str = "conclave receipt, version 1";

/// The format of receipts of bundled requests and [`tagged`] operations, which earlier releases would take for altered.
const SECOND_FORMAT: &str = "conclave receipt, version 2";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    format: String,
    reading: reading::Reading,
    request: RequestText,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bundle: Option<BundlePath>,
    signature: Signature,
    #[serde(with = "hex_bytes")]
    result: Vec<u8>,
    path: MerklePath,
    block: BlockHeader,
    attestations: Vec<AttestationText>,
    epochs: Vec<EpochLink>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AttestationText {
    replica: ReplicaId,
    signature: Signature,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestText {
    client: ClientId,
    body: BodyText,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum BodyText {
    Submit {
        session: SessionId,
        number: RequestNumber,
        acknowledged: RequestNumber,
        #[serde(with = "hex_bytes")]
        operations: Vec<u8>,
    },
    OpenSession {
        opened: u64,
        close: Option<SessionId>,
        #[serde(with = "hex_bytes")]
        nonce: Vec<u8>,
    },
}

impl Receipt {
    /// The text form.
    ///
    /// # Panics
    /// Never: all of it can be written as JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut text = self.text();
        if text.format == FORMAT {
            text.reading = text.reading.for_earlier_releases();
        }
        let mut json = serde_json::to_string_pretty(&text).expect("strings, numbers and lists");
        json.push('\n');
        json
    }

    fn text(&self) -> Text {
        let Request { client, body } = self.request.request();
        let body = match body {
            RequestBody::Submit { session, number, acknowledged, operations } => {
                BodyText::Submit { session, number, acknowledged, operations }
            }
            RequestBody::OpenSession { opened, close, nonce } => {
                BodyText::OpenSession { opened, close, nonce: nonce.to_vec() }
            }
        };
        let attestations = self
            .attestations
            .iter()
            .map(|(replica, signature)| AttestationText {
                replica: *replica,
                signature: *signature,
            })
            .collect();
        let is_tagged = self.request.operations().and_then(tagged::split).is_some();
        let bundle = self.request.bundle_path();
        Text {
            format: if is_tagged || bundle.is_some() { SECOND_FORMAT } else { FORMAT }.to_owned(),
            reading: reading::Reading::of(self),
            request: RequestText { client, body },
            bundle,
            signature: self.request.signature(),
            result: self.result.clone(),
            path: self.path.clone(),
            block: self.header.clone(),
            attestations,
            epochs: self.epochs.clone(),
        }
    }

    /// Reads the text form. Checks that its fields agree with each other; only [`Self::verify`] checks what they prove.
    ///
    /// # Errors
    /// [`ReceiptError::Text`] when the text is no receipt, [`ReceiptError::NotCanonical`] when a value is not what
    /// follows from the signed parts, [`ReceiptError::Request`] when the request is malformed.
    pub fn from_json(json: &str) -> Result<Self, ReceiptError> {
        if json.len() > RECEIPT_BYTES_MAX {
            return Err(ReceiptError::Text(format!("longer than {RECEIPT_BYTES_MAX} bytes")));
        }
        let text: Text =
            serde_json::from_str(json).map_err(|error| ReceiptError::Text(error.to_string()))?;
        if text.format != FORMAT && text.format != SECOND_FORMAT {
            let known = format!("the format is not {FORMAT:?} or {SECOND_FORMAT:?}");
            return Err(ReceiptError::Text(known));
        }
        let body = match text.request.body {
            BodyText::Submit { session, number, acknowledged, operations } => {
                RequestBody::Submit { session, number, acknowledged, operations }
            }
            BodyText::OpenSession { opened, close, nonce } => {
                let nonce = nonce
                    .try_into()
                    .map_err(|_| ReceiptError::Text("a nonce has 16 bytes".to_owned()))?;
                RequestBody::OpenSession { opened, close, nonce }
            }
        };
        let request = wire::encode(&Request { client: text.request.client, body });
        let receipt = Self {
            request: SignedRequest::from_parts_in(text.bundle.as_ref(), request, text.signature)?,
            result: text.result,
            path: text.path,
            header: text.block,
            attestations: text
                .attestations
                .into_iter()
                .map(|attestation| (attestation.replica, attestation.signature))
                .collect(),
            epochs: text.epochs,
        };
        let mut written = receipt.text();
        if text.format == FORMAT
            && written.format != FORMAT
            && let Some(reading) = reading::Reading::before_tags(&receipt)
        {
            (written.format, written.reading) = (text.format, reading);
        }
        if text.reading.says_the_same_as(&written.reading) {
            written.reading = text.reading;
        }
        let written = serde_json::to_value(written).expect("strings, numbers and lists");
        let given: Value =
            serde_json::from_str(json).map_err(|error| ReceiptError::Text(error.to_string()))?;
        if written != given {
            return Err(ReceiptError::NotCanonical {
                line: first_difference(json, &given, &written),
            });
        }
        Ok(receipt)
    }
}

/// The line of the first field that differs.
fn first_difference(json: &str, given: &Value, written: &Value) -> usize {
    let fields = given.as_object().into_iter().flatten();
    let places = fields
        .filter(|(name, value)| written.get(name) != Some(value))
        .filter_map(|(name, _)| json.find(&format!("\"{name}\"")));
    let before = places.min().map_or("", |place| &json[..place]);
    1 + before.matches('\n').count()
}

/// Bytes as lower-case hexadecimal text.
mod hex_bytes {
    use data_encoding::{DecodeKind, HEXLOWER};
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&HEXLOWER.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(deserializer)?;
        HEXLOWER.decode(text.as_bytes()).map_err(|error| {
            D::Error::custom(if error.kind == DecodeKind::Length {
                "expected an even number of hexadecimal digits"
            } else {
                "expected lower-case hexadecimal digits"
            })
        })
    }
}
