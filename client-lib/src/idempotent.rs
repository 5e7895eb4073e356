//! Calls of applications that may be repeated, also by another process.

use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::common::wire;
use conclave_consensus::execution::applications::{Advice, Failure, Inquiry};
use conclave_consensus::execution::sessions::RequestPosition;
use std::time::Duration;
use tokio::time::{Instant, sleep};

use crate::applications::{ApplicationError, Replied};
use crate::browse::{BrowseError, Browser, Mark};
use crate::client::Client;
use crate::error::ClientError;
use crate::governing::GovernError;

/// The most characters of an idempotency key.
const KEY_CHARACTERS_MAX: usize = 255;

/// The pause before the block of an earlier call is asked for again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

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

impl Client {
    /// As [`Self::call_json`], with an idempotency key. If a client of this organization has made the same call with this
    /// key in the last 24 hours, nothing runs, and the result is [that call's](Replied::is_repeated). So after an
    /// unknown outcome it is safe to call again.
    ///
    /// # Errors
    /// As [`Self::call_json`], and if the cluster is below version 3. [`Failure::Repeated`] says that the call has run,
    /// but that its block cannot be fetched.
    pub async fn call_json_once(
        &self,
        application: &str,
        key: &str,
        json: &str,
    ) -> Result<Replied<String>, ApplicationError> {
        check_idempotency_key(key)?;
        let result = self.call_json(&format!("{application}#{key}"), json).await;
        let Err(ApplicationError::Refused(refused)) = &result else { return result };
        if let Failure::Repeated(first) = refused.reply
            && let Ok(Some(answer)) =
                Box::pin(retry_unavailable(self, || self.answer_at(first))).await
        {
            return Replied::repeated(&answer, first);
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
    /// As [`Self::call_json_once`], and if the replicas are older than release 0.8.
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
        match Box::pin(retry_unavailable(self, || self.answer_at(first))).await {
            Ok(Some(answer)) => Replied::repeated(&answer, first).map(Some),
            Ok(None) | Err(_) => Err(ApplicationError::unordered(Failure::Repeated(first))),
        }
    }

    async fn position_of_call(
        &self,
        application: &str,
        key: &str,
    ) -> Result<Option<RequestPosition>, ClientError> {
        let inquiry =
            Inquiry::KeyedCall { application: application.to_owned(), key: key.to_owned() };
        let why = match self.inquire_of_quorum(&inquiry).await?.map(|it| Advice::decode(&it.answer))
        {
            Some(Advice::KeyedCall(first)) => return Ok(first),
            _ if self.entry_of(self.key()).await?.is_none() => {
                "a call is looked up with a client's key, and not with an owner's"
            }
            _ => {
                "a lookup needs release 0.8 or later on a quorum of the replicas, and too few have replied to it"
            }
        };
        Err(ClientError::Invalid(why.to_owned()))
    }

    /// The answer to an earlier request; `None` if the block has no executed request there.
    async fn answer_at(&self, position: RequestPosition) -> Result<Option<Vec<u8>>, BrowseError> {
        let block = Browser::open(self).await?.block(position.height, position.index, 1).await?;
        if block.mark == Mark::Reported && self.genesis().faults().replicas_may_lie() {
            let why = format!("too few replicas vouch for block {}", position.height);
            return Err(BrowseError::Unavailable(why));
        }
        let request = block.requests.first().filter(|it| it.index == position.index);
        let outcome = request.and_then(|it| wire::decode(&it.result, wire::FRAME_BYTES_MAX).ok());
        Ok(if let Some(Outcome::Executed(answer)) = outcome { Some(answer) } else { None })
    }
}
