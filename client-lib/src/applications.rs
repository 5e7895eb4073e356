//! Calls and queries of the applications that a cluster runs.
//!
//! ```no_run
//! # use conclave_client_lib::applications::Application;
//! # use conclave_client_lib::{ApplicationError, Client};
//! # async fn pay<Bank: Application>(client: &Client, transfer: Bank::Call) -> Result<(), ApplicationError> {
//! let receipt = match client.call_application::<Bank>(&transfer).await {
//!     Ok(paid) => paid.receipt(),
//!     // A refusal is as final and as provable as a reply.
//!     Err(ApplicationError::Refused(refused)) => refused.receipt(),
//!     Err(error) => return Err(error),
//! };
//! # Ok(())
//! # }
//! ```

pub use conclave_application::Application;
pub use conclave_protocol::applications::Failure;

use conclave_application::{Input, Json};
use conclave_client_core::client_core::Proven;
use conclave_config::ExitCode;
use conclave_protocol::applications::{Answer, Deployments, Inquiry, Request, RequestKind};
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::governance::{Operation, Reply};
use conclave_protocol::kv;
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::receipt::{Proof, Receipt};
use conclave_protocol::types::{RequestPosition, Sequence};
use serde::de::IgnoredAny;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::clock::now;
use crate::error::ClientError;
use crate::governance::GovernError;
use crate::screening::Wrap;
use crate::text::printable;

/// The pause after a block was too busy for a call. It doubles, so that the calls of an organization that asks for too
/// much do not fill every block.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The final result of a call or a query.
#[derive(Debug)]
pub struct Replied<T> {
    /// The application's reply; in an [`ApplicationError::Refused`], the reason.
    pub reply: T,
    /// The height of the block that executed it, or of the ledger that an unordered query saw.
    pub height: Sequence,
    index: Option<u32>,
    is_repeated: bool,
    proof: Option<Box<(Proof, Vec<EpochLink>)>>,
    /// The reason why the client has not sent the input.
    withheld: Option<Box<str>>,
}

/// The reason why a call or a query has no reply.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApplicationError {
    /// The application or the cluster refused, and this request has changed nothing. Or they would have refused, and the client has
    /// [withheld](Replied::withheld) the input.
    #[error("{}", .0.withheld().map_or_else(|| reason(&.0.reply), str::to_owned))]
    Refused(Replied<Failure>),
    /// The cluster is at version 1, and has changed nothing.
    #[error("{}", GovernError::NotSwitched)]
    NotSwitched,
    /// As for a transaction.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// # Call an application
impl Client {
    /// Calls an application, and returns when the result is final and proven. The call takes effect at most once, and
    /// exactly once if this succeeds.
    ///
    /// If the organization has used too much fuel lately, the application does not run. The call is then
    /// submitted again, until half of the timeout has passed.
    ///
    /// The client sends no plain value in a [secret field](crate::secret_fields).
    ///
    /// # Errors
    /// [`ApplicationError::is_unknown`] says whether the call may have taken effect all the same.
    pub async fn call_application<A: Application>(
        &self,
        call: &A::Call,
    ) -> Result<Replied<A::Reply>, ApplicationError> {
        self.call_json(A::NAME, &encode(call)?).await?.decode()
    }

    /// Queries an application. A query is ordered only if [`Self::transact`] would order a read. From cluster version 4 on, an
    /// unordered query sees this machine's time or the time of the last block, whichever is later.
    ///
    /// # Errors
    /// As [`Self::call_application`].
    pub async fn query_application<A: Application>(
        &self,
        query: &A::Query,
    ) -> Result<Replied<A::Reply>, ApplicationError> {
        self.query_json(A::NAME, &encode(query)?).await?.decode()
    }

    /// As [`Self::call_application`], for a program without the application's types. The reply is JSON too.
    ///
    /// # Errors
    /// As [`Self::call_application`].
    pub async fn call_json(
        &self,
        application: &str,
        json: &str,
    ) -> Result<Replied<String>, ApplicationError> {
        self.invoke(Request { kind: RequestKind::Call, application, json }).await
    }

    /// As [`Self::query_application`], for a program without the application's types.
    ///
    /// # Errors
    /// As [`Self::call_application`].
    pub async fn query_json(
        &self,
        application: &str,
        json: &str,
    ) -> Result<Replied<String>, ApplicationError> {
        self.invoke(Request { kind: RequestKind::Query, application, json }).await
    }

    /// The same client, which encrypts these fields of every call, query and dry run. It fails if an input lacks one of them. Its
    /// readers are [named](Self::with_sealed_for) by `wrap`.
    ///
    /// Each attempt makes other envelopes, but [`Self::call_json_once`] still recognizes a call that it repeats.
    #[must_use]
    pub fn with_wrap(self, wrap: Wrap) -> Self {
        let mut client = self.with_sealed_for(&wrap.readers);
        client.policy.wrap = Some(Arc::new(wrap));
        client
    }

    /// Reads the cluster's applications, as [`Self::inquire`] does.
    ///
    /// # Errors
    /// As [`Self::govern`].
    #[doc(hidden)]
    pub async fn applications(&self) -> Result<Deployments, GovernError> {
        let Reply::Applications(listed) = self.inquire(&Operation::ListApplications).await?.reply
        else {
            return Err(ClientError::wrong_result().into());
        };
        Ok(listed)
    }

    async fn invoke(&self, request: Request<'_>) -> Result<Replied<String>, ApplicationError> {
        let called = Instant::now();
        let json = &self.wrap_fields(request.json, called).await?;
        self.invoke_wrapped(Request { json, ..request }, called).await
    }

    /// Sends a request whose named fields are wrapped, unless it still has a plain secret.
    pub(crate) async fn invoke_wrapped(
        &self,
        request: Request<'_>,
        called: Instant,
    ) -> Result<Replied<String>, ApplicationError> {
        let Request { kind, application, json } = request.without_key().unwrap_or(request);
        self.admit(application, input_of(kind), json, called).await?;
        self.send(request, called).await
    }

    pub(crate) async fn send(
        &self,
        request: Request<'_>,
        called: Instant,
    ) -> Result<Replied<String>, ApplicationError> {
        let writes = request.kind == RequestKind::Call;
        let mut operations = request.encode();
        self.check_size(&operations).await.map_err(ClientError::Refused)?;
        if !writes
            && !self.orders_reads()
            && let Some(state) = self
                .read_unordered(self.unordered(request).await, self.consistency(), called)
                .await?
        {
            return Replied::at(state.height).answered(&state.answer);
        }
        // The last attempt keeps half of the time, so that a call that is always busy ends with a known outcome.
        let (last_attempt, mut pause) = (called + self.timeout() / 2, FIRST_PAUSE);
        loop {
            match Replied::of(self.order(operations, writes, called).await?, self.has_receipts()) {
                Err(error) if error.is_busy() && Instant::now() + pause < last_attempt => {}
                result => return result,
            }
            tokio::time::sleep(pause).await;
            (operations, pause) = (request.encode(), PAUSE_MAX.min(2 * pause));
        }
    }

    /// The operations of a query that is not ordered. From cluster version 4 on, they include this machine's time.
    async fn unordered(&self, query: Request<'_>) -> Vec<u8> {
        if !self.has_version_4().await {
            return query.encode();
        }
        let (application, json) = (query.application.to_owned(), query.json.to_owned());
        Inquiry::Query { application, json, time: now() }.encode()
    }
}

impl<T> Replied<T> {
    /// The request's place in the ledger, by which a [`Browser`](crate::browse::Browser) fetches its receipt; `None` if
    /// it was not ordered.
    #[must_use]
    pub fn position(&self) -> Option<RequestPosition> {
        self.index.map(|index| RequestPosition { height: self.height, index })
    }

    /// Whether this is the result of an earlier call with the same idempotency key. It then comes without a receipt.
    #[must_use]
    pub fn is_repeated(&self) -> bool {
        self.is_repeated
    }

    /// The text of a receipt file, as [`Committed::receipt`](crate::Committed::receipt) returns it for a transaction.
    #[must_use]
    pub fn receipt(&self) -> Option<Vec<u8>> {
        let (proof, links) = self.proof.as_deref()?;
        Some(Receipt::new(proof, links).to_json().into_bytes())
    }

    /// The reason why the client has not sent the input, which may hold a [secret](crate::secret_fields). Such a refusal has no
    /// height, position or receipt.
    #[must_use]
    pub fn withheld(&self) -> Option<&str> {
        self.withheld.as_deref()
    }

    fn with<U>(self, reply: U) -> Replied<U> {
        let Self { height, index, is_repeated, proof, withheld, .. } = self;
        Replied { reply, height, index, is_repeated, proof, withheld }
    }
}

impl Replied<()> {
    fn at(height: Sequence) -> Self {
        Self { reply: (), height, index: None, is_repeated: false, proof: None, withheld: None }
    }

    fn answered(self, result: &[u8]) -> Result<Replied<String>, ApplicationError> {
        match Answer::decode(result).ok_or_else(|| ApplicationError::of_store(result))?.reply {
            Ok(reply) if serde_json::from_str::<IgnoredAny>(&reply).is_ok() => Ok(self.with(reply)),
            // A module may reply with any text.
            Ok(text) => Ok(self.with(serde_json::Value::from(text).to_string())),
            Err(reply) => Err(ApplicationError::Refused(self.with(reply))),
        }
    }
}

impl Replied<String> {
    fn of(Proven { completion, links }: Proven, provable: bool) -> Result<Self, ApplicationError> {
        let error = match completion.outcome {
            Outcome::Executed(result) => {
                let height = completion.proof.block.header.height;
                let index = Some(completion.proof.path.index);
                let provable = provable && completion.proof.is_attested();
                let proof = provable.then(|| Box::new((completion.proof, links)));
                return Replied { index, proof, ..Replied::at(height) }.answered(&result);
            }
            Outcome::Refused(refusal) => ClientError::Refused(refusal),
            Outcome::Duplicate { height, .. } => ClientError::answer_gone(height),
            Outcome::Opened { .. } => ClientError::unreadable("a session instead of a result"),
        };
        Err(error.into())
    }

    /// The result of a repeated call, from the answer to the first one.
    pub(crate) fn repeated(
        answer: &[u8],
        first: RequestPosition,
    ) -> Result<Self, ApplicationError> {
        Replied { index: Some(first.index), is_repeated: true, ..Replied::at(first.height) }
            .answered(answer)
    }

    fn decode<T: Json>(self) -> Result<Replied<T>, ApplicationError> {
        let height = self.height;
        let reply = serde_json::from_str(&self.reply).map_err(|error| {
            ClientError::Answer(format!(
                "the request was executed at height {height}, but its reply is not of this program's type: {error}"
            ))
        })?;
        Ok(self.with(reply))
    }
}

impl ApplicationError {
    /// A refusal that no block records.
    pub(crate) fn unordered(failure: Failure) -> Self {
        Self::Refused(Replied::at(Sequence(0)).with(failure))
    }

    /// The refusal of an input that the client has not sent.
    pub(crate) fn withheld(failure: Failure, words: String) -> Self {
        Self::Refused(
            Replied { withheld: Some(words.into()), ..Replied::at(Sequence(0)) }.with(failure),
        )
    }

    /// The error for a result in the store's encoding. Before the switch a call is a malformed transaction.
    fn of_store(result: &[u8]) -> Self {
        match kv::Answer::decode(result) {
            Ok(kv::Answer::Refused(Refusal::Malformed(_))) => Self::NotSwitched,
            Ok(kv::Answer::Refused(refusal)) => ClientError::Refused(refusal).into(),
            Ok(kv::Answer::Done { .. }) | Err(_) => ClientError::wrong_result().into(),
        }
    }

    /// The exit code of a process that ends with this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Refused(_) | Self::NotSwitched => ExitCode::Refused,
            Self::Client(error) => error.exit_code(),
        }
    }

    /// Whether the call may have taken effect in spite of the error.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Client(error) if error.is_unknown())
    }

    /// Whether the application did not run because its blocks were busy, so that a later attempt may succeed.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        matches!(self, Self::Refused(refused) if refused.reply == Failure::Busy)
    }
}

/// Describes a failure. Unlike a receipt, this keeps the non-ASCII characters in the application's own text.
#[doc(hidden)]
pub fn reason(failure: &Failure) -> String {
    let Failure::Refused(text) = failure else { return failure.to_string() };
    format!("the application refused: {}", printable(text))
}

/// As `reason`, with details from the application that the ledger does not record.
#[doc(hidden)]
pub fn reason_with(failure: &Failure, words: Option<&str>) -> String {
    let words = words.filter(|it| !it.is_empty()).map(|it| {
        // Rust's message begins with "panicked", which is already the last word of the failure's text.
        let it =
            it.strip_prefix("panicked ").filter(|_| *failure == Failure::Panicked).unwrap_or(it);
        format!(": {}", printable(&it.chars().take(500).collect::<String>().replace('\n', " ")))
    });
    reason(failure) + &words.unwrap_or_default()
}

fn encode(input: &impl Json) -> Result<String, ClientError> {
    serde_json::to_string(input).map_err(|error| {
        ClientError::Invalid(format!("the request cannot be written as JSON: {error}"))
    })
}

/// The input that a request of this kind has.
#[doc(hidden)]
#[must_use]
pub fn input_of(kind: RequestKind) -> Input {
    if kind == RequestKind::Call { Input::Call } else { Input::Query }
}
