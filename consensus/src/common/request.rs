//! A client's request, and the form in which it travels with its signature.
//!
//! A [`SignedRequest`] keeps the bytes it arrived as, because those are what was signed and hashed.

use super::kind;
use super::quorum::Faults;
use super::types::{ClientId, RequestNumber, SessionId};
use super::wire::{self, WireError};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::signature::{Signature, signing_bytes, signing_prefix};
use serde::{Deserialize, Serialize};

/// A client's request. The client signs its encoding once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The client, whose key verifies the signature.
    pub client: ClientId,
    /// The content of the request.
    pub body: RequestBody,
}

/// The two things a client can ask to have ordered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestBody {
    /// Opens a session and may close one.
    OpenSession {
        /// How many sessions this client has opened so far; a replay names too few and fails.
        opened: u64,
        /// A session of this client to close in the same step.
        close: Option<SessionId>,
        /// Random bytes, by which the requests of two processes of one client differ.
        nonce: [u8; 16],
    },
    /// One atomic transaction of the state machine.
    Submit {
        /// An open session of this client.
        session: SessionId,
        /// The request's number in the session.
        number: RequestNumber,
        /// The client has all answers up to this number, so the ledger may forget them.
        acknowledged: RequestNumber,
        /// Opaque to all but the state machine.
        #[serde(with = "serde_bytes")]
        operations: Vec<u8>,
    },
}

/// A request's numbers may run ahead of what it acknowledges by this many.
pub const REQUEST_WINDOW: u64 = 1024;

/// Identifies a request: at most one body with this key ever executes.
///
/// An OpenSession has session 0 and the number of the session it would open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestKey {
    /// The client that signed the request.
    pub client: ClientId,
    /// Its session; 0 for OpenSession.
    pub session: SessionId,
    /// Its number in the session.
    pub number: RequestNumber,
}

/// Why a request is refused before it is ordered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Not the encoding of a request.
    #[error("malformed request: {0}")]
    Wire(#[from] WireError),
    /// `acknowledged < number ≤ acknowledged + 1024` does not hold.
    #[error("request number {number} is outside the window of 1024 above {acknowledged}")]
    Window {
        /// The number it carries.
        number: RequestNumber,
        /// The number up to which it acknowledges answers.
        acknowledged: RequestNumber,
    },
    /// A Submit of session 0, which no client ever has.
    #[error("session 0 is nobody's: open a session first")]
    Session,
    /// The client's key or signature does not verify.
    #[error("the request's signature does not verify")]
    Signature,
}

/// A request as it was signed, with what ordering needs parsed out of it.
///
/// Shape on the wire: the request's encoding as bytes, then the signature (64 bytes).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedRequest {
    bytes: Vec<u8>,
    signature: Signature,
    key: RequestKey,
    acknowledged: RequestNumber,
    digest: Digest,
}

/// Offset of the operations in the encoding of a Submit: key 32, variant 4, three numbers, length.
const OPERATIONS_OFFSET: usize = 32 + 4 + 8 * 3 + 8;

/// The zeros that stand in place of a signature where replicas do not lie.
pub(crate) fn unsigned() -> Signature {
    Signature::from([0; 64])
}

impl SignedRequest {
    /// Signs a request of ours.
    #[must_use]
    pub fn sign(
        request: &Request,
        key: &conclave_crypto::keys::SecretKey,
        cluster: &Digest,
    ) -> Self {
        let bytes = wire::encode(request);
        let signature = key.sign(&signing_bytes(cluster, 0, kind::REQUEST, &bytes));
        Self::from_parts(bytes, signature).expect("our own request is well formed")
    }

    /// Signs a request of ours if replicas may lie, since one of them may pass it on. Otherwise the connection on which
    /// it arrives identifies its client, and the signature is all zeros.
    #[must_use]
    pub fn issue(
        request: &Request,
        key: &conclave_crypto::keys::SecretKey,
        cluster: &Digest,
        faults: Faults,
    ) -> Self {
        if faults.replicas_may_lie() {
            return Self::sign(request, key, cluster);
        }
        Self::from_parts(wire::encode(request), unsigned()).expect("our own request is well formed")
    }

    /// Parses the signed bytes; checks shape and window, not the signature.
    ///
    /// # Errors
    /// [`RequestError`] when the bytes are no request or its numbers break the window.
    pub fn from_parts(bytes: Vec<u8>, signature: Signature) -> Result<Self, RequestError> {
        let request: Request = wire::decode(&bytes, wire::FRAME_BYTES_MAX)?;
        let (key, acknowledged) = match &request.body {
            RequestBody::OpenSession { opened, .. } => (
                RequestKey {
                    client: request.client,
                    session: SessionId(0),
                    number: RequestNumber(opened.saturating_add(1)),
                },
                RequestNumber(*opened),
            ),
            RequestBody::Submit { session, number, acknowledged, .. } => {
                if *session == SessionId(0) {
                    return Err(RequestError::Session);
                }
                if number <= acknowledged || *number > acknowledged.plus(REQUEST_WINDOW) {
                    return Err(RequestError::Window {
                        number: *number,
                        acknowledged: *acknowledged,
                    });
                }
                (
                    RequestKey { client: request.client, session: *session, number: *number },
                    *acknowledged,
                )
            }
        };
        let digest = digest("request", &[&bytes]);
        Ok(Self { bytes, signature, key, acknowledged, digest })
    }

    /// Decodes a whole signed request.
    ///
    /// # Errors
    /// As [`Self::from_parts`].
    pub fn decode(bytes: &[u8], limit: usize) -> Result<Self, RequestError> {
        Ok(wire::decode::<Self>(bytes, limit)?)
    }

    /// Whether the signature is the client's over these bytes.
    ///
    /// # Errors
    /// [`RequestError::Signature`] when the key is unusable or the signature is not its.
    pub fn verify(
        &self,
        keys: &conclave_crypto::keys::KeyCache,
        cluster: &Digest,
    ) -> Result<(), RequestError> {
        let key = keys.get(&self.key.client).map_err(|_| RequestError::Signature)?;
        key.verify_parts(&[&Self::prefix(cluster), &self.bytes], &self.signature)
            .map_err(|_| RequestError::Signature)
    }

    /// The bytes that the signature of every request covers in front of the request's own.
    #[must_use]
    pub fn prefix(cluster: &Digest) -> Vec<u8> {
        signing_prefix(cluster, 0, kind::REQUEST, 0)
    }

    /// The key that identifies this request.
    #[must_use]
    pub fn key(&self) -> RequestKey {
        self.key
    }

    /// The number up to which the client has all answers of its session.
    #[must_use]
    pub fn acknowledged(&self) -> RequestNumber {
        self.acknowledged
    }

    /// The digest of the signed bytes (without the signature), to which results are bound.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The signed bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The client's signature over them.
    #[must_use]
    pub fn signature(&self) -> Signature {
        self.signature
    }

    /// Size on the wire, bytes.
    #[must_use]
    pub fn wire_bytes(&self) -> usize {
        8 + self.bytes.len() + 64
    }

    /// The request, parsed again.
    ///
    /// # Panics
    /// Never: the bytes were parsed when this was made.
    #[must_use]
    pub fn request(&self) -> Request {
        wire::decode(&self.bytes, wire::FRAME_BYTES_MAX).expect("parsed when it was made")
    }

    /// The operations of a Submit, for the state machine; `None` for an OpenSession.
    #[must_use]
    pub fn operations(&self) -> Option<&[u8]> {
        (self.key.session != SessionId(0)).then(|| &self.bytes[OPERATIONS_OFFSET..])
    }
}

#[derive(Serialize)]
struct SignedRequestRef<'a>(#[serde(with = "serde_bytes")] &'a [u8], Signature);

#[derive(Deserialize)]
struct SignedRequestOwned(#[serde(with = "serde_bytes")] Vec<u8>, Signature);

impl Serialize for SignedRequest {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        SignedRequestRef(&self.bytes, self.signature).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SignedRequest {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let SignedRequestOwned(bytes, signature) = SignedRequestOwned::deserialize(deserializer)?;
        Self::from_parts(bytes, signature).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::keys::SecretKey;

    #[test]
    fn a_request_with_inconsistent_numbers_is_refused() {
        let key = SecretKey::from_seed([1; 32]);
        let parsed = |session, number, acknowledged| {
            let body = RequestBody::Submit {
                session: SessionId(session),
                number: RequestNumber(number),
                acknowledged: RequestNumber(acknowledged),
                operations: Vec::new(),
            };
            let bytes = wire::encode(&Request { client: key.public(), body });
            SignedRequest::from_parts(bytes, Signature::from([0; 64])).map(|request| request.key())
        };
        assert!(parsed(1, 1, 0).is_ok());
        assert!(parsed(1, 1_030, 6).is_ok());
        for (number, acknowledged) in [(0, 0), (6, 6), (5, 6), (1_031, 6)] {
            let (number, acknowledged) = (RequestNumber(number), RequestNumber(acknowledged));
            assert_eq!(
                parsed(1, number.0, acknowledged.0),
                Err(RequestError::Window { number, acknowledged })
            );
        }
        assert_eq!(parsed(0, 1, 0), Err(RequestError::Session), "session 0 is OpenSession's");
    }
}
