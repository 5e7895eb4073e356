//! Calls and queries of applications, and their results.
//!
//! Both begin with the nine bytes of the tag [`tagged::APPLICATION`]. Numbers are little endian, and a text or a list
//! follows its length (8).
//!
//! | operations | content                 |
//! |------------|-------------------------|
//! | 4          | 0 a call, 1 a query     |
//! | text       | the application's name  |
//! | text       | JSON                    |
//!
//! | result | content                                                                                    |
//! |--------|--------------------------------------------------------------------------------------------|
//! | list   | the writes: a key, then 0 for a delete, or 1, the key's version (8) and the value          |
//! | 4      | 0 if the reply follows as a text of JSON, 1 if the number of a [`Failure`] follows (4)     |

use crate::types::RequestPosition;
use crate::{tagged, wire};
use conclave_application::host::Fault;
use conclave_crypto::reached;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// A call or a query of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request<'a> {
    /// Whether it may write.
    pub kind: RequestKind,
    /// The application's name. From cluster version 3 on, that of a call may be followed by `#` and an idempotency key.
    /// Earlier versions take the two for an unknown application, and so never run such a call without its key.
    pub application: &'a str,
    /// The input of the application's function.
    pub json: &'a str,
}

/// The two kinds of a [`Request`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestKind {
    /// It may write, and has to be ordered.
    Call,
    /// It only reads, and travels like any other read.
    Query,
}

/// The result of a call, a query or a deployment. It holds neither height nor revision, so replicas at different
/// heights answer a query alike while the application's rows stay the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The keys that changed, in order, each once. Replicas that wrote different rows thus attest different headers,
    /// and a history finds the changes without the state.
    pub writes: Vec<Write>,
    /// The application's reply as JSON, or why nothing changed.
    pub reply: Result<String, Failure>,
}

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The key, with the application's prefix.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The key's new version and value; `None` if it was removed.
    pub put: Option<(u64, ByteBuf)>,
}

/// Why a call, a query or a deployment changed nothing; every replica fails alike. Receipts quote these words, which
/// are printable ASCII and never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Failure {
    /// The application refused, for this reason.
    #[error("the application refused: \"{}\"", .0.as_bytes().escape_ascii())]
    Refused(String),
    /// The request is not an encoding, or its JSON is not of the application's type.
    #[error("the input is not JSON of the form that the application expects")]
    Malformed,
    /// The application panicked.
    #[error("the application panicked")]
    Panicked,
    /// The fuel of one call did not suffice.
    #[error("the application ran out of fuel")]
    OutOfFuel,
    /// The application did not run. The client submits the call again, as a new request.
    #[error("the block had no capacity left for this organization's calls")]
    Busy,
    /// No version of an application of this name is in force.
    #[error("no application of this name is deployed")]
    Unknown,
    /// A proposal has suspended the application.
    #[error("the application is suspended")]
    Suspended,
    /// A reader called.
    #[error("the role reader does not allow calls")]
    Reader,
    /// A client wrote under the prefix while the owners voted on the deployment.
    #[error("the prefix has keys and was not reserved")]
    PrefixHasKeys,
    /// The same call with the same idempotency key has run there. It is a failure, so that one payment has one receipt.
    #[error("the call has run before, as request {} of block {}", .0.index, .0.height)]
    Repeated(RequestPosition),
    /// A call with the same idempotency key and another input has run there.
    #[error("the idempotency key was used with another input, in request {} of block {}", .0.index, .0.height)]
    KeyReused(RequestPosition),
    /// The module of a deployment is malformed, or beyond the limits.
    #[error("the module is not one that replicas accept")]
    BadModule,
}

impl<'a> Request<'a> {
    /// The operations of a request that carries this.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::APPLICATION, &wire::encode(self))
    }

    /// The same call without its idempotency key; `None` if it has none.
    #[must_use]
    pub fn without_key(&self) -> Option<Self> {
        let (application, _) = self.application.split_once('#')?;
        (self.kind == RequestKind::Call).then_some(Self { application, ..*self })
    }

    /// Whether these operations have the tag of applications.
    #[must_use]
    pub fn is_in(operations: &[u8]) -> bool {
        tagged::body(tagged::APPLICATION, operations).is_some()
    }

    /// Reads a request's operations; `None` if they have another tag, or are malformed.
    #[must_use]
    pub fn decode(operations: &'a [u8]) -> Option<Self> {
        let body = tagged::body(tagged::APPLICATION, operations)?;
        wire::decode_borrowed(body, wire::FRAME_BYTES_MAX).ok()
    }
}

impl Answer {
    /// The result as a block holds it.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::APPLICATION, &wire::encode(self))
    }

    /// Reads a result; `None` if it is not an application's, as when the cluster has not switched.
    #[must_use]
    pub fn decode(result: &[u8]) -> Option<Self> {
        wire::decode(tagged::body(tagged::APPLICATION, result)?, wire::FRAME_BYTES_MAX).ok()
    }
}

impl Failure {
    /// Whether the application has run, and this is its result.
    #[must_use]
    pub fn is_of_application(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Malformed | Self::Panicked | Self::OutOfFuel)
    }
}

impl From<Failure> for Answer {
    fn from(failure: Failure) -> Self {
        Self { writes: Vec::new(), reply: Err(failure) }
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Refused(refused) => Failure::Refused(refused.reason().to_owned()),
            Fault::Malformed => Failure::Malformed,
            Fault::Panicked => {
                reached!("an application panics");
                Failure::Panicked
            }
            Fault::OutOfFuel => {
                reached!("an application runs out of fuel");
                Failure::OutOfFuel
            }
        }
    }
}
