//! Calls of applications that may be repeated, also by another process.

use conclave_protocol::applications::{Advice, Failure, Inquiry, Request, RequestKind};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::types::RequestPosition;
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::wire;
use std::time::Duration;
use tokio::time::{Instant, sleep};

use crate::applications::{ApplicationError, Replied};
use crate::browse::{BrowseError, Browser, Mark};
use crate::client::Client;
use crate::dry_run::Inquired;
use crate::error::ClientError;
use crate::governance::GovernError;

/// The most characters of an idempotency key.
const KEY_CHARACTERS_MAX: usize = 255;

/// The pause before the block of an earlier call is asked for again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A call as its block has it.
struct EarlierCall {
    json: String,
    answer: Vec<u8>,
}

/// Refuses a text that cannot be an idempotency key.
///
/// # Errors
/// When it is empty, too long, or not printable ASCII.
pub fn check_idempotency_key(key: &str) -> Result<(), ClientError> {
    let is_printable = key.bytes().all(|it| matches!(it, b' '..=b'~'));
    if is_printable && (1..=KEY_CHARACTERS_MAX).contains(&key.len()) {
        return Ok(());
    }
    Err(ClientError::Invalid(format!(
        "an idempotency key has 1 to {KEY_CHARACTERS_MAX} printable ASCII characters"
    )))
}

/// Repeats a fetch until the client's timeout, so that a repeated call outlasts the restart of a replica as a first call does.
///
/// # Errors
/// That of the last attempt.
pub async fn retry_unavailable<T, F: Future<Output = Result<T, BrowseError>>>(
    client: &Client,
    fetch: impl Fn() -> F,
) -> Result<T, BrowseError> {
    let began = Instant::now();
    loop {
        match fetch().await {
            Err(BrowseError::Unavailable(_)) if began.elapsed() < client.timeout() => {}
            result => return result,
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// # Handle an unknown outcome
///
/// [The guide](crate#handle-an-unknown-outcome) shows how to retry.
impl Client {
    /// As [`Self::call_json`], with an idempotency key. If a client of this organization has made the same call with this
    /// key in the last 24 hours, nothing runs, and the result is [that call's](Replied::is_repeated). So after an
    /// unknown outcome it is safe to call again.
    ///
    /// # Errors
    /// As [`Self::call_json`], and if the cluster is below version 3. [`Failure::Repeated`] says that the call has run,
    /// but that no replica has its block any more, or the [wrapped](Self::with_wrap) fields in it cannot be opened.
    pub async fn call_json_once(
        &self,
        application: &str,
        key: &str,
        json: &str,
    ) -> Result<Replied<String>, ApplicationError> {
        check_idempotency_key(key)?;
        let (called, keyed) = (std::time::Instant::now(), &format!("{application}#{key}"));
        let json = &self.wrap_fields(json, called).await?;
        let request = Request { kind: RequestKind::Call, application: keyed, json };
        let result = match self.invoke_wrapped(request, called).await {
            Err(ApplicationError::Refused(it))
                if it.withheld().is_some() && it.reply != Failure::Unknown =>
            {
                Box::pin(self.settle_withheld(it, request, (application, key))).await
            }
            result => result,
        };
        let Err(ApplicationError::Refused(refused)) = &result else { return result };
        if let Failure::Repeated(first) = refused.reply
            && refused.position().is_some()
            && let Some(call) = self.earlier_call(first).await?
        {
            return Replied::repeated(&call.answer, first);
        }
        if let Failure::KeyReused(first) = refused.reply
            && self.wraps()
            && refused.position().is_some()
        {
            return Box::pin(self.repeat_if_same(first, json)).await;
        }
        if refused.reply == Failure::Unknown && self.cluster_version() < ClusterVersion::THIRD {
            let why = "idempotency keys need cluster version 3; the call has not run";
            return Err(ClientError::Invalid(why.to_owned()).into());
        }
        result
    }

    /// Looks up the call that this organization has made with an idempotency key, and runs nothing. The result is as
    /// [`Self::call_json_once`] would return it.
    ///
    /// `None` means that the ledger has no record of the key now. **That does not settle an unknown outcome**: the call may still be
    /// in flight, or may have run more than 24 hours ago.
    ///
    /// # Errors
    /// As [`Self::call_json_once`].
    pub async fn look_up_call(
        &self,
        application: &str,
        key: &str,
    ) -> Result<Option<Replied<String>>, ApplicationError> {
        check_idempotency_key(key)?;
        let Some(first) = self.position_of_call(application, key).await? else {
            // A mistyped name must not look like a call that has not run.
            return match self.applications().await {
                Ok(all) if all.0.contains_key(application) => Ok(None),
                Ok(_) => Err(ApplicationError::unordered(Failure::Unknown)),
                Err(GovernError::Client(error)) => Err(error.into()),
                Err(_) => Err(ApplicationError::NotSwitched),
            };
        };
        let call = self.earlier_call(first).await?.ok_or_else(|| result_is_gone(first))?;
        Replied::repeated(&call.answer, first).map(Some)
    }

    /// The result of an attempt that the client has withheld. The cluster has not seen it, and so has not said whether an earlier
    /// attempt has run.
    async fn settle_withheld(
        &self,
        withheld: Replied<Failure>,
        request: Request<'_>,
        (application, key): (&str, &str),
    ) -> Result<Replied<String>, ApplicationError> {
        let words = withheld.withheld().unwrap_or_default();
        match self.position_of_call(application, key).await {
            Ok(None) => Err(ApplicationError::Refused(withheld)),
            Ok(Some(first)) => match self.repeat_if_same(first, request.json).await {
                Err(ApplicationError::Refused(it)) if it.reply == Failure::KeyReused(first) => {
                    let words = format!(
                        "a call with this idempotency key has run in block {}; this time {words}",
                        first.height
                    );
                    Err(ApplicationError::withheld(it.reply, words))
                }
                result => result,
            },
            Err(ClientError::Invalid(_)) => Err(ClientError::Invalid(words.to_owned()).into()),
            Err(error) => Err(error.into()),
        }
    }

    /// The result of an earlier call, if its input differs from this one only in the ciphertexts of equal values.
    async fn repeat_if_same(
        &self,
        first: RequestPosition,
        json: &str,
    ) -> Result<Replied<String>, ApplicationError> {
        let call = self.earlier_call(first).await?.ok_or_else(|| result_is_gone(first))?;
        match self.is_same_input(&call.json, json).await {
            Some(true) => Replied::repeated(&call.answer, first),
            Some(false) => Err(ApplicationError::unordered(Failure::KeyReused(first))),
            // A caller who is told that the inputs differ might pay again with another key.
            None => Err(result_is_gone(first)),
        }
    }

    /// The place of the call that this organization has made with an idempotency key.
    #[doc(hidden)]
    pub async fn position_of_call(
        &self,
        application: &str,
        key: &str,
    ) -> Result<Option<RequestPosition>, ClientError> {
        let inquiry =
            Inquiry::KeyedCall { application: application.to_owned(), key: key.to_owned() };
        let advice = match self.inquire_of_quorum(&inquiry).await? {
            Inquired::Agreed(state) => Advice::decode(&state.answer),
            Inquired::NoQuorum { reached } => return Err(self.lookup_lacks_quorum(reached)),
        };
        if let Advice::KeyedCall(first) = advice {
            return Ok(first);
        }
        let why = match self.entry_of(self.key()).await? {
            None => "a call is looked up with a client's key, and not with an owner's",
            Some(_) => "this cluster cannot look up a call",
        };
        Err(ClientError::Invalid(why.to_owned()))
    }

    fn lookup_lacks_quorum(&self, answered: usize) -> ClientError {
        let sizes = self.epochs().members().sizes();
        let (of, needed) = (sizes.n(), sizes.quorum());
        let why = "\n  no quorum agrees on whether the call has run; try again, and if it stays so, run `conclave doctor`";
        ClientError::Unreachable { answered, of, needed, unknown: true, why: why.to_owned() }
    }

    /// The call at this position; `None` if no replica has it any more. An error leaves the outcome open, because a later attempt
    /// may still get the result.
    async fn earlier_call(
        &self,
        position: RequestPosition,
    ) -> Result<Option<EarlierCall>, ClientError> {
        match Box::pin(retry_unavailable(self, || self.call_at(position))).await {
            Ok(call) => Ok(call),
            Err(BrowseError::NotFound(_)) => Ok(None),
            Err(why) => Err(ClientError::Answer(format!(
                "{}; ask again with the same idempotency key for its result ({why})",
                Failure::Repeated(position)
            ))),
        }
    }

    /// The call at this position; `None` if the block has no executed call there.
    async fn call_at(&self, position: RequestPosition) -> Result<Option<EarlierCall>, BrowseError> {
        let block = Browser::open(self).await?.block(position.height, position.index, 1).await?;
        if block.mark == Mark::Reported && self.genesis().faults().replicas_may_lie() {
            let why = format!("too few replicas vouch for block {}", position.height);
            return Err(BrowseError::Unavailable(why));
        }
        let request = block.requests.first().filter(|it| it.index == position.index);
        Ok(request.and_then(|it| {
            let json = Request::decode(it.request.operations()?)?.json.to_owned();
            let outcome = wire::decode(&it.result, wire::FRAME_BYTES_MAX).ok()?;
            if let Outcome::Executed(answer) = outcome {
                Some(EarlierCall { json, answer })
            } else {
                None
            }
        }))
    }
}

fn result_is_gone(first: RequestPosition) -> ApplicationError {
    ApplicationError::unordered(Failure::Repeated(first))
}
