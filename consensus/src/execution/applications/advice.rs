//! Questions that help people to get a call or a deployment right.
//!
//! They are never ordered: the answers quote libraries and depend on a replica's program, so no ledger may hold them.

use super::Failure;
use crate::common::{tagged, wire};
use crate::execution::governance::Deploy;
use conclave_application::{Forms, Input};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// A question about an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Inquiry {
    /// The forms of this application's version in force.
    Forms(String),
    /// Why that version takes this input for malformed.
    Explain(String, Input, String),
    /// Tries this deployment with the replica's native code, and changes nothing. Only owners get an answer.
    Rehearse(Deploy),
    /// A page of an application's rows, for an owner who rehearses a module.
    Rows {
        /// The application.
        application: String,
        /// The first key, without the prefix.
        from: ByteBuf,
        /// The key below which the range ends.
        to: Option<ByteBuf>,
    },
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Advice {
    /// The replica cannot tell.
    None,
    /// The forms.
    Forms(Forms),
    /// The words on a malformed input.
    Explanation(String),
    /// The deployment would succeed, or fail with these further words.
    Rehearsed(Result<(), (Failure, Option<String>)>),
    /// Keys and values, and whether the range has more.
    Rows(Vec<(ByteBuf, ByteBuf)>, bool),
}

impl Inquiry {
    /// The operations of a read that carries this.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::ADVICE, &wire::encode(self))
    }

    pub(crate) fn decode(operations: &[u8]) -> Option<Self> {
        wire::decode(tagged::body(tagged::ADVICE, operations)?, wire::FRAME_BYTES_MAX).ok()
    }
}

impl Advice {
    pub(crate) fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::ADVICE, &wire::encode(self))
    }

    /// Reads an answer. That of an earlier release is [`Self::None`].
    #[must_use]
    pub fn decode(answer: &[u8]) -> Self {
        let body = tagged::body(tagged::ADVICE, answer);
        body.and_then(|body| wire::decode(body, wire::FRAME_BYTES_MAX).ok()).unwrap_or(Self::None)
    }
}
