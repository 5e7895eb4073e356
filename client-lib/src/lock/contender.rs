//! One contender for a lock: its lease, its wait in line, and the watch on its own key.

use conclave_client_core::watch::WatchOptions;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::{Call, CallError, Delete, KeyRange, LeaseCall, Range, Revision};
use conclave_protocol::lock::{Claim, Standing, token_text};
use conclave_protocol::receipt::Receipt;
use std::convert::Infallible;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::LockError;
use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::error::ClientError;
use crate::lease::{KeepAlive, LeaseLost};
use crate::store::Called;
use crate::watch::WatchError;

/// How often a call is made to get a receipt that proves the token. A reply lacks its attestations only if most members
/// were replaced while it was in flight.
const PROOF_ATTEMPTS_MAX: usize = 3;

/// The time that a contender spends on removing its key after it has lost its lease. The cluster may be out of reach.
const CLEANUP_TIME: Duration = Duration::from_secs(2);

/// A lease that is kept alive, and its claim on a lock. Dropping it revokes the lease in the background.
#[derive(Debug)]
pub struct Contender {
    client: Client,
    claim: Claim,
    pub(super) keep_alive: KeepAlive,
    /// The task of [`keep_attached`], once the key exists.
    attaching: OnceLock<JoinHandle<Result<(), CallFailure>>>,
    has_left: bool,
}

/// The proof that a contender has become the holder.
#[derive(Debug)]
pub struct Acquired {
    pub(super) token: Revision,
    pub(super) receipt: Option<Vec<u8>>,
    /// The revision at which its key was seen to be the oldest.
    revision: Revision,
}

impl Contender {
    /// Grants the lease. The contender is not in line yet.
    pub async fn new(client: &Client, name: &[u8], ttl: Duration) -> Result<Self, LockError> {
        let client = client.clone().with_consistency(Consistency::Linearizable);
        let mut lease = client.grant_lease(ttl, None).await?;
        // The time counts from before the wait for a session, which is long if many processes start at once.
        if lease.remaining() < lease.ttl / 2 {
            lease = client.renew_lease(lease.id).await?.ok_or(LeaseLost::Ended)?;
        }
        let (claim, keep_alive) = (Claim::new(name, lease.id), client.keep_alive(lease));
        Ok(Self { client, claim, keep_alive, attaching: OnceLock::new(), has_left: false })
    }

    /// Gets in line with this value, and waits until it is first.
    pub async fn acquire(&self, value: &[u8]) -> Result<Acquired, LockError> {
        self.while_leased(async {
            let mut called = self.enqueue(value).await?;
            let creation = receipt(&called);
            loop {
                let (created, predecessor) = match standing(&called)? {
                    Standing::Holds { token } => return self.acquired(token, creation, &called),
                    Standing::Waits { created, predecessor } => (created, predecessor),
                    Standing::Removed => return Err(LockError::Removed),
                };
                let (predecessor, revision) = (KeyRange::key(predecessor), called.revision);
                retrying(|| until_changed(&self.client, predecessor.clone(), revision)).await?;
                // The predecessor may have been a waiter that left, and our own key may be gone.
                called = self.inspect(created).await?;
                // Somebody else may have deleted the key and put it again.
                if create_revision(&called)? != Some(created) {
                    return Err(LockError::Removed);
                }
            }
        })
        .await
    }

    /// Gets in line with this value; `None` unless it is first.
    pub async fn try_acquire(&self, value: &[u8]) -> Result<Option<Acquired>, LockError> {
        self.while_leased(async {
            let called = self.enqueue(value).await?;
            match standing(&called)? {
                Standing::Holds { token } => {
                    self.acquired(token, receipt(&called), &called).map(Some)
                }
                Standing::Waits { .. } => Ok(None),
                Standing::Removed => Err(LockError::Removed),
            }
        })
        .await
    }

    /// Revokes the lease and removes the key.
    pub async fn leave(mut self) -> Result<(), CallFailure> {
        self.has_left = true;
        let withdrawn = withdraw(&self.client, &self.claim);
        if self.is_lost() {
            // The lease ends by itself, but a late put may have created the key again without it.
            let _ = tokio::time::timeout(CLEANUP_TIME, withdrawn).await;
            return Ok(());
        }
        withdrawn.await
    }

    /// Waits until the lease is lost or the key is gone. Without the watch, a holder would never learn that its key was
    /// deleted, and would learn of a revocation only at its next renewal.
    pub(super) async fn lost(&self, acquired: &Acquired) -> LockError {
        let removed = async {
            let (own, mut revision) =
                (Range::new(KeyRange::key(self.claim.key())), acquired.revision);
            loop {
                retrying(|| until_changed(&self.client, own.keys.clone(), revision)).await?;
                let listed = retrying(|| self.client.list(&own)).await?;
                let created = listed.result.entries.first().map(|entry| entry.create_revision);
                if created != Some(acquired.token) {
                    return Err::<Infallible, _>(LockError::Removed);
                }
                revision = listed.revision;
            }
        };
        let Err(lost) = self.while_leased(removed).await;
        lost
    }

    pub(super) fn is_lost(&self) -> bool {
        self.keep_alive.is_lost()
    }

    pub(super) fn claim(&self) -> &Claim {
        &self.claim
    }

    pub(super) async fn call(&self, call: &Call) -> Result<Called, CallFailure> {
        self.client.call(call).await
    }

    /// Creates the key, and keeps it attached to the lease from then on.
    async fn enqueue(&self, value: &[u8]) -> Result<Called, CallFailure> {
        let called = self.create_key(value).await?;
        if let Some(created) = create_revision(&called)? {
            let attaching = keep_attached(self.client.clone(), self.claim.clone(), created);
            self.attaching.get_or_init(|| tokio::spawn(attaching));
        }
        Ok(called)
    }

    /// Creates the key. Only the receipt of its creation lets this client sign the token. So it starts again if the
    /// reply has no attestations, or if somebody else had put the key first.
    async fn create_key(&self, value: &[u8]) -> Result<Called, CallFailure> {
        let enqueue = self.claim.enqueue(value);
        for _ in 1..PROOF_ATTEMPTS_MAX {
            let called = self.client.call(&enqueue).await?;
            if !self.client.has_receipts()
                || (called.proof.is_some() && create_revision(&called)? == Some(called.revision))
            {
                return Ok(called);
            }
            self.client.call(&Delete::new(KeyRange::key(self.claim.key())).into()).await?;
        }
        self.client.call(&enqueue).await
    }

    /// Finds the standing of the key, again if the reply has no attestations.
    async fn inspect(&self, created: Revision) -> Result<Called, CallFailure> {
        let call = self.claim.inspect(created);
        let inspect = || retrying(|| self.client.call(&call));
        for _ in 1..PROOF_ATTEMPTS_MAX {
            let called = inspect().await?;
            if !self.client.has_receipts() || called.proof.is_some() {
                return Ok(called);
            }
        }
        inspect().await
    }

    fn acquired(
        &self,
        token: Revision,
        creation: Option<Receipt>,
        held: &Called,
    ) -> Result<Acquired, LockError> {
        let text = creation
            .zip(receipt(held))
            .map(|(created, held)| token_text(created, held, self.client.secret_key()))
            .transpose()
            .map_err(|error| CallFailure::Client(error.into()))?;
        Ok(Acquired { token, receipt: text.map(String::into_bytes), revision: held.revision })
    }

    /// Runs `work` until the lease is lost. Its result counts only if the lease is still valid: a reply may be old.
    async fn while_leased<T>(
        &self,
        work: impl Future<Output = Result<T, LockError>>,
    ) -> Result<T, LockError> {
        tokio::select! {
            biased;
            lost = self.keep_alive.lost() => Err(lost.into()),
            result = work => {
                if self.is_lost() { Err(self.keep_alive.lost().await.into()) } else { result }
            }
        }
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        if let Some(attaching) = self.attaching.get() {
            attaching.abort();
        }
        if let Some(runtime) = Handle::try_current().ok().filter(|_| !self.has_left) {
            let (client, claim) = (self.client.clone(), self.claim.clone());
            // If this fails, the lease ends by itself.
            runtime.spawn(async move { drop(withdraw(&client, &claim).await) });
        }
    }
}

/// Attaches the key to its lease again after each put that detaches it, so that it goes away if this process dies.
/// Returns when the key is gone.
async fn keep_attached(client: Client, claim: Claim, created: Revision) -> Result<(), CallFailure> {
    let own = Range { keys_only: true, ..Range::new(KeyRange::key(claim.key())) };
    let (reattach, mut revision) = (claim.reattach(created), created);
    loop {
        retrying(|| until_changed(&client, own.keys.clone(), revision)).await?;
        let listed = retrying(|| client.list(&own)).await?;
        let entry = listed.result.entries.first().filter(|it| it.create_revision == created);
        let Some(entry) = entry else { return Ok(()) };
        if entry.lease != Some(claim.lease()) {
            retrying(|| call_idempotent(&client, &reattach)).await?;
        }
        revision = listed.revision;
    }
}

/// Revokes the lease of a claim, and deletes its key even if that is detached. The two calls may run in either order.
async fn withdraw(client: &Client, claim: &Claim) -> Result<(), CallFailure> {
    let (revoke, delete) =
        (Call::Lease(LeaseCall::Revoke(claim.lease())), claim.delete_if_detached());
    let (revoked, deleted) =
        tokio::join!(call_idempotent(client, &revoke), call_idempotent(client, &delete));
    match revoked {
        Ok(_) | Err(CallFailure::Refused(CallError::LeaseNotFound(_))) => {}
        Err(failure) => return Err(failure),
    }
    match deleted {
        // A client that is not authorized to delete the key could not create it either.
        Ok(_) | Err(CallFailure::Refused(_) | CallFailure::Client(ClientError::Refused(_))) => {
            Ok(())
        }
        Err(failure) => Err(failure),
    }
}

/// Makes a call that may run twice. The cluster may have closed the session while the contender was idle.
async fn call_idempotent(client: &Client, call: &Call) -> Result<Called, CallFailure> {
    match client.call(call).await {
        Err(CallFailure::Client(ClientError::SessionClosed)) => client.call(call).await,
        result => result,
    }
}

/// Waits until one of these keys changes after a revision, or may have changed: the revisions after it are compacted.
pub(super) async fn until_changed(
    client: &Client,
    range: KeyRange,
    after: Revision,
) -> Result<(), CallFailure> {
    let options = WatchOptions::range(&range.from, range.to.as_deref()).starting_at(after.next());
    match client.watch(options).await?.next().await {
        Ok(_) | Err(WatchError::Compacted(_)) => Ok(()),
        Err(WatchError::Stopped) => Err(client.why_stopped().into()),
    }
}

/// Repeats a read for as long as it times out. A long wait has to outlast a change of the primary.
pub(super) async fn retrying<T, F: Future<Output = Result<T, CallFailure>>>(
    read: impl Fn() -> F,
) -> Result<T, CallFailure> {
    loop {
        match read().await {
            Err(CallFailure::Client(ClientError::Unreachable { .. } | ClientError::NotSent)) => {}
            result => return result,
        }
    }
}

fn receipt(called: &Called) -> Option<Receipt> {
    called.proof.as_deref().map(|(proof, links)| Receipt::new(proof, links))
}

/// The revision that created the claim's key, unless the key is gone.
fn create_revision(called: &Called) -> Result<Option<Revision>, CallFailure> {
    Ok(match standing(called)? {
        Standing::Holds { token: created } | Standing::Waits { created, .. } => Some(created),
        Standing::Removed => None,
    })
}

fn standing(called: &Called) -> Result<Standing, CallFailure> {
    let unreadable = || ClientError::unreadable("a result that is not that of a claim").into();
    Standing::of(&called.response).ok_or_else(unreadable)
}
