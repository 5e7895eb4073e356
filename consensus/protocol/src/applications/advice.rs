//! Questions that help people to get a call or a deployment right, and queries that bring their own time.
//!
//! They are never ordered: the answers quote libraries and depend on a replica's program, so no ledger may hold them.

use super::Failure;
use super::deployments::Deploy;
use crate::types::{RequestPosition, Timestamp};
use crate::{tagged, wire};
use conclave_application::host::Emitted;
use conclave_application::{Forms, Input};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// A question about an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// A query that runs at the client's time or the last block's, whichever is later. With block times alone, no deadline would
    /// pass on a quiet cluster. Its answer is not [`Advice`], but that of any query. Clients send it from cluster version 4 on,
    /// like the next two.
    Query {
        /// The application.
        application: String,
        /// The input.
        json: String,
        /// The client's time.
        time: Timestamp,
    },
    /// Tries a call, a query or a configuration at such a time, and changes nothing. Only owners try a configuration.
    DryRun {
        /// The application.
        application: String,
        /// The function: [`Input::Setup`] stands for `configure`.
        input: Input,
        /// Its input.
        json: String,
        /// The client's time.
        time: Timestamp,
    },
    /// Whether a module with events could be deployed like this, for an owner who rehearses it.
    CheckEvents(Deploy),
    /// Whether the owners have ever voted to recover an earlier cluster's keys. Clients send it from cluster version 5 on.
    Recovery,
    /// The call that the asking client's organization has made with an idempotency key.
    KeyedCall {
        /// The application.
        application: String,
        /// The key.
        key: String,
    },
    /// The forms of this version in the replica's program, for an owner who is about to vote on it.
    NativeForms(String, u32),
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The result of a dry run.
    DryRun(DryRun),
    /// Whether the cluster has had a recovery.
    Recovery(bool),
    /// The position of that call, if the ledger remembers one.
    KeyedCall(Option<RequestPosition>),
}

/// All that a run would do now. It has no versions and no positions, on which replicas at different heights would disagree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DryRun {
    /// The reply as JSON, or why nothing would change.
    pub reply: Result<String, Failure>,
    /// Each key that it would write, with the application's prefix, and its value; `None` for a delete.
    pub writes: Vec<(ByteBuf, Option<ByteBuf>)>,
    /// The events that it would emit.
    pub events: Vec<Emitted>,
    /// The most events that it would forget.
    pub forgotten: u64,
    /// The fuel that it used.
    pub fuel: u64,
    /// The fuel that it was allowed.
    pub fuel_max: u64,
    /// The message of its panic, or why its input is malformed; empty if there is none.
    pub remark: String,
}

impl From<Failure> for DryRun {
    fn from(failure: Failure) -> Self {
        let (writes, events, remark) = (Vec::new(), Vec::new(), String::new());
        Self { reply: Err(failure), writes, events, forgotten: 0, fuel: 0, fuel_max: 0, remark }
    }
}

impl Inquiry {
    /// The operations of a read that carries this.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::ADVICE, &wire::encode(self))
    }

    /// The inquiry in these operations; `None` if there is none.
    pub fn decode(operations: &[u8]) -> Option<Self> {
        wire::decode(tagged::body(tagged::ADVICE, operations)?, wire::FRAME_BYTES_MAX).ok()
    }
}

impl Advice {
    /// The bytes of the answer to an inquiry.
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::ADVICE, &wire::encode(self))
    }

    /// Whether these forms are short enough for a replica to show them.
    #[doc(hidden)]
    #[must_use]
    pub fn is_shown(&self) -> bool {
        self.encode().len() <= 64 << 10
    }

    /// Reads an answer. One that is not advice is [`Self::None`].
    #[must_use]
    pub fn decode(answer: &[u8]) -> Self {
        let body = tagged::body(tagged::ADVICE, answer);
        body.and_then(|body| wire::decode(body, wire::FRAME_BYTES_MAX).ok()).unwrap_or(Self::None)
    }
}
