//! The account of a request and its result: all that a block or a receipt proves about them, as one JSON document.
//!
//! An account is not written by hand. It is the decoded request and result themselves, under the names of their fields and
//! variants, so it cannot leave out a field, and two requests or results that differ have different accounts. Every command and
//! page that displays a request shows its account.
//!
//! | field     | content                                                                              |
//! |-----------|--------------------------------------------------------------------------------------|
//! | `outcome` | `executed`, `refused`, or `repeated` if the result only points to an earlier request |
//! | `request` | the operations, by their kind                                                        |
//! | `result`  | the result, by its kind                                                              |
//! | `session` | its `id`, the request's `number`, and `acknowledged`; null for an opening            |
//!
//! A variant is an object with its name as the only field, or just that name if it has no content. Bytes are a string if they are
//! UTF-8, and otherwise `{"base64": …}`. A number beyond 2^53 is a string, because JavaScript would round it.

mod exact;
mod outline;
#[cfg(test)]
mod tests;

pub use outline::quoted;

use crate::applications::{self, EventId, EventRecord, Failure, RequestKind};
use crate::governance::{self, extended};
use crate::kv;
use crate::kv::call::{self, Implied, OpResult, Response, TxnResult};
use crate::kv::lease_vote::Vote;
use crate::outcome::{Outcome, Refusal};
use crate::request::RequestBody;
use crate::types::{RequestNumber, Sequence, SessionId};
use crate::wire;
use serde::Serialize;
use serde_bytes::{ByteBuf, Bytes};
use serde_json::value::RawValue;

/// The reason for a refusal begins with our own words, and is never cut to fewer characters than this.
const REASON_SHOWN_MIN: usize = 200;

/// The account of one request and its result. It serializes as its JSON.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct Account {
    json: Box<RawValue>,
    #[serde(skip)]
    effect: Effect,
    /// The writes of the result that are events. The JSON has only their bytes.
    #[serde(skip)]
    decoded: Decoded,
}

#[derive(Clone, Debug, Serialize)]
struct Decoded {
    events: Vec<EventRow>,
}

#[derive(Clone, Debug, Serialize)]
struct EventRow {
    key: ByteBuf,
    id: String,
    kind: String,
    data: String,
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It ran.
    Executed,
    /// An application answered a query, which changes nothing.
    Queried,
    /// Its text does not tell what it did. A proposal, for example, may still lack votes.
    Recorded,
    /// A transaction ran its second branch.
    Otherwise,
    /// It was refused for this reason, which may quote anybody.
    Refused(String),
    /// It had run in this block already.
    Repeated(Sequence),
}

#[derive(Serialize)]
struct Document<'a> {
    outcome: &'static str,
    request: DescribedRequest<'a>,
    result: DescribedAnswer<'a>,
    session: Option<Numbers>,
}

#[derive(Serialize)]
struct Numbers {
    id: SessionId,
    number: RequestNumber,
    acknowledged: RequestNumber,
}

#[derive(Serialize)]
enum DescribedRequest<'a> {
    OpenSession { opened: u64, close: Option<SessionId>, nonce: &'a Bytes },
    Transaction(kv::Transaction),
    StoreCall(call::Call),
    LeaseVote(Vote),
    Governance(governance::Operation),
    ExtendedGovernance(extended::Operation),
    Call { application: &'a str, input: &'a str, idempotency_key: Option<&'a str> },
    Query { application: &'a str, input: &'a str },
    Undecoded(&'a Bytes),
}

#[derive(Serialize)]
enum DescribedAnswer<'a> {
    Opened {
        session: SessionId,
    },
    Duplicate {
        height: Sequence,
        index: u32,
    },
    Refused(&'a Refusal),
    Transaction(kv::Answer),
    StoreCall {
        reply: Result<call::Reply, call::CallError>,
        removed: Vec<ByteBuf>,
        kept: Vec<ByteBuf>,
    },
    Governance(governance::Reply),
    ExtendedGovernance(extended::Reply),
    Application(applications::Answer),
    Undecoded(&'a Bytes),
}

impl Account {
    /// The account of a request, and of the outcome that its block has for it.
    #[must_use]
    pub fn new(body: &RequestBody, outcome: &Outcome) -> Self {
        let (request, session) = match body {
            RequestBody::OpenSession { opened, close, nonce } => (
                DescribedRequest::OpenSession {
                    opened: *opened,
                    close: *close,
                    nonce: Bytes::new(nonce),
                },
                None,
            ),
            &RequestBody::Submit { session, number, acknowledged, ref operations } => {
                let asked = DescribedRequest::decode(operations)
                    .unwrap_or(DescribedRequest::Undecoded(Bytes::new(operations)));
                (asked, Some(Numbers { id: session, number, acknowledged }))
            }
        };
        let result = match outcome {
            Outcome::Executed(bytes) => DescribedAnswer::decode(bytes)
                .unwrap_or(DescribedAnswer::Undecoded(Bytes::new(bytes))),
            &Outcome::Opened { session } => DescribedAnswer::Opened { session },
            &Outcome::Duplicate { height, index } => DescribedAnswer::Duplicate { height, index },
            Outcome::Refused(refusal) => DescribedAnswer::Refused(refusal),
        };
        let effect = match (result.effect(), &request) {
            (Effect::Executed, DescribedRequest::Query { .. }) => Effect::Queried,
            (effect, _) => effect,
        };
        let outcome = match effect {
            Effect::Executed | Effect::Queried | Effect::Recorded | Effect::Otherwise => "executed",
            Effect::Refused(_) => "refused",
            Effect::Repeated(_) => "repeated",
        };
        let decoded = Decoded { events: result.events() };
        Self {
            json: exact::to_json(&Document { outcome, request, result, session }),
            effect,
            decoded,
        }
    }

    /// The JSON, on one line.
    #[must_use]
    pub fn json(&self) -> &str {
        self.json.get()
    }

    /// Whether the `outcome` is `executed`. A transaction whose compares did not hold was executed too.
    #[must_use]
    pub fn is_executed(&self) -> bool {
        !matches!(self.effect, Effect::Refused(_) | Effect::Repeated(_))
    }

    /// The `outcome` in more detail.
    #[must_use]
    pub fn effect(&self) -> &Effect {
        &self.effect
    }

    /// The same facts as indented lines for people. Every text that somebody chose is in quotation marks, and has no character
    /// that is invisible or moves the cursor. One of more than `characters_max` characters is cut, and `…` follows its closing
    /// mark. If the request did not have the effect that its text suggests, a sentence says so first. Rows that are events are
    /// decoded at the end.
    #[must_use]
    pub fn outline(&self, characters_max: usize) -> String {
        let sentence = match &self.effect {
            Effect::Executed | Effect::Queried | Effect::Recorded => String::new(),
            Effect::Otherwise => {
                "Not all compares held, so `otherwise` ran, and `then` did not.\n".to_owned()
            }
            Effect::Refused(why) => {
                let cut = why.char_indices().nth(characters_max.max(REASON_SHOWN_MIN));
                let (start, end) = cut.map_or((&why[..], "."), |(at, _)| (&why[..at], "…"));
                format!("This request was refused: {}{end}\n", outline::visible(start))
            }
            Effect::Repeated(height) => {
                format!("This request changed nothing: it had run in block {height}.\n")
            }
        };
        let mut text = sentence + &outline::of(self.json(), characters_max);
        if !self.decoded.events.is_empty() {
            text += &outline::of(exact::to_json(&self.decoded).get(), characters_max);
        }
        text
    }
}

impl<'a> DescribedRequest<'a> {
    fn decode(operations: &'a [u8]) -> Option<Self> {
        if let Some(applications::Request { kind, application, json: input }) =
            applications::Request::decode(operations)
        {
            let keyed = application.split_once('#');
            return Some(match kind {
                RequestKind::Query => Self::Query { application, input },
                RequestKind::Call => Self::Call {
                    application: keyed.map_or(application, |(name, _)| name),
                    input,
                    idempotency_key: keyed.map(|(_, key)| key),
                },
            });
        }
        (call::Call::decode(operations).ok().map(Self::StoreCall))
            .or_else(|| Vote::decode(operations).map(Self::LeaseVote))
            .or_else(|| governance::Operation::decode(operations).map(Self::Governance))
            .or_else(|| extended::Operation::decode(operations).map(Self::ExtendedGovernance))
            .or_else(|| wire::decode(operations, wire::FRAME_BYTES_MAX).ok().map(Self::Transaction))
    }
}

impl DescribedAnswer<'_> {
    fn decode(bytes: &[u8]) -> Option<Self> {
        if let Some(Implied { removed, kept }) = Implied::of(bytes) {
            return Some(Self::StoreCall {
                reply: call::Reply::decode(bytes).ok()?,
                removed,
                kept,
            });
        }
        // A map decodes alike whatever the order of its entries is, so only the encoding that replicas write counts.
        let reply = governance::Reply::decode(bytes).filter(|reply| reply.encode() == bytes);
        (reply.map(Self::Governance))
            .or_else(|| {
                extended::Reply::decode(bytes)
                    .filter(|it| it.encode() == bytes)
                    .map(Self::ExtendedGovernance)
            })
            .or_else(|| applications::Answer::decode(bytes).map(Self::Application))
            .or_else(|| kv::Answer::decode(bytes).ok().map(Self::Transaction))
    }

    fn events(&self) -> Vec<EventRow> {
        let (Self::Application(answer)
        | Self::Governance(governance::Reply::Deployed { answer, .. })) = self
        else {
            return Vec::new();
        };
        let event = |write: &applications::Write| {
            let (id, EventRecord { kind, data, .. }) = EventRecord::decode(&write.put.as_ref()?.1)?;
            let is_event = write.key.ends_with(&EventId::key(".events/", id.number));
            is_event.then(|| EventRow {
                key: write.key.clone().into(),
                id: id.to_string(),
                kind,
                data,
            })
        };
        answer.writes.iter().filter_map(event).collect()
    }

    fn effect(&self) -> Effect {
        match self {
            Self::Duplicate { height, .. } => Effect::Repeated(*height),
            Self::Application(applications::Answer {
                reply: Err(Failure::Repeated(first)),
                ..
            }) => Effect::Repeated(first.height),
            Self::Application(applications::Answer { reply: Err(failure), .. }) => {
                Effect::Refused(failure.to_string())
            }
            Self::Refused(refusal) => Effect::Refused(refusal.to_string()),
            Self::Transaction(kv::Answer::Refused(refusal)) => Effect::Refused(refusal.to_string()),
            Self::StoreCall { reply: Err(error), .. } => Effect::Refused(error.to_string()),
            Self::Governance(governance::Reply::Denied(denial)) => {
                Effect::Refused(denial.to_string())
            }
            Self::ExtendedGovernance(extended::Reply::Denied(denial)) => {
                Effect::Refused(denial.to_string())
            }
            Self::Transaction(kv::Answer::Done { succeeded: false, .. })
            | Self::StoreCall {
                reply:
                    Ok(call::Reply {
                        response: Response::Op(OpResult::Txn(TxnResult { succeeded: false, .. })),
                        ..
                    }),
                ..
            } => Effect::Otherwise,
            Self::Opened { .. }
            | Self::Transaction(_)
            | Self::StoreCall { .. }
            | Self::Application(_) => Effect::Executed,
            Self::Governance(_) | Self::ExtendedGovernance(_) | Self::Undecoded(_) => {
                Effect::Recorded
            }
        }
    }
}
