//! Locks and elections, by the recipe of etcd's `concurrency` package, so that its clients and ours exclude each other.
//!
//! A contender owns a lease and waits in line. Once it is first, it becomes a [`Lock`], or the [`Leadership`] of an
//! election. Each has a lease of its own, so two tasks of one process exclude each other as two processes do.

mod contender;
mod election;

use conclave_config::ExitCode;
use conclave_protocol::kv::Relation;
use conclave_protocol::kv::call::{Compare, KeyRange, LeaseId, Revision, Target};
use std::time::Duration;

use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::lease::LeaseLost;
#[doc(hidden)]
pub use contender::{Acquired, Contender};
pub use election::{Leaders, Leadership};

/// A lock that this process holds, until it [unlocks](Self::unlock) it or [loses](Self::lost) it. Dropping it unlocks
/// in the background.
///
/// A process can be paused beyond its lease without noticing. So protect each write under the lock: by
/// [`Self::guard`] in this cluster, and by a [`Fence`](crate::Fence) elsewhere.
#[derive(Debug)]
pub struct Lock {
    contender: Contender,
    acquired: Acquired,
}

/// The reason why a lock was not acquired, or is no longer held.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// A call failed.
    #[error(transparent)]
    Call(#[from] CallFailure),
    /// The lease has ended, or may have.
    #[error(transparent)]
    Lease(#[from] LeaseLost),
    /// Somebody deleted the key or revoked its lease, or the lease ended.
    #[error("its key was deleted, or its lease has ended")]
    Removed,
}

/// # Lock and elect
impl Client {
    /// Waits for the lock `name`, however long that takes. Contenders get it in the order of their arrival. If this
    /// process dies, the lock passes on after `ttl`. Dropping the future leaves the queue.
    ///
    /// The client must be authorized to write keys under `name/`.
    ///
    /// # Errors
    /// If the cluster refuses, or cannot be reached for as long as the lease lasts.
    pub async fn lock(&self, name: &[u8], ttl: Duration) -> Result<Lock, LockError> {
        Lock::acquire(self, name, b"", ttl).await
    }

    /// As [`Self::lock`], but returns `None` if another contender holds the lock.
    ///
    /// # Errors
    /// As [`Self::lock`].
    pub async fn try_lock(&self, name: &[u8], ttl: Duration) -> Result<Option<Lock>, LockError> {
        let contender = Contender::new(self, name, ttl).await?;
        match contender.try_acquire(b"").await? {
            Some(acquired) => Ok(Some(Lock::new(contender, acquired))),
            None => Ok(contender.leave().await.map(|()| None)?),
        }
    }

    /// Waits until this process leads the election `name`, in which it proposes `value`. Otherwise it works like
    /// [`Self::lock`].
    ///
    /// # Errors
    /// As [`Self::lock`].
    pub async fn campaign(
        &self,
        name: &[u8],
        value: &[u8],
        ttl: Duration,
    ) -> Result<Leadership, LockError> {
        Lock::acquire(self, name, value, ttl).await.map(Leadership)
    }

    /// Follows the leader of an election, without taking part in it.
    #[must_use]
    pub fn leaders(&self, name: &[u8]) -> Leaders {
        Leaders::new(self, name)
    }
}

impl Lock {
    async fn acquire(
        client: &Client,
        name: &[u8],
        value: &[u8],
        ttl: Duration,
    ) -> Result<Self, LockError> {
        let contender = Contender::new(client, name, ttl).await?;
        let acquired = contender.acquire(value).await?;
        Ok(Self::new(contender, acquired))
    }

    #[doc(hidden)]
    pub fn new(contender: Contender, acquired: Acquired) -> Self {
        Self { contender, acquired }
    }

    #[doc(hidden)]
    pub fn keep_alive(&self) -> &crate::lease::KeepAlive {
        &self.contender.keep_alive
    }

    /// The key that holds the lock. If a put detaches it from the lease, it is attached again in the background.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.contender.claim().key()
    }

    /// The lease of that key. Other keys that are attached to it are removed with the lock.
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.contender.claim().lease()
    }

    /// The fencing token. Every later holder of this lock has a higher one.
    #[must_use]
    pub fn token(&self) -> Revision {
        self.acquired.token
    }

    /// The text that proves the token to a [`Fence`](crate::Fence): a token file with this client's signature, or a
    /// bare receipt if the lock was acquired before cluster version 3. Anybody with the text can present it, so show it
    /// only to the resource.
    ///
    /// `None` for a client [without receipts](Client::connect_without_receipts), and where replicas are trusted not to lie.
    #[must_use]
    pub fn receipt(&self) -> Option<&[u8]> {
        self.acquired.receipt.as_deref()
    }

    /// A compare that holds exactly as long as this lock is held, for transactions that must not run after its loss.
    #[must_use]
    pub fn guard(&self) -> Compare {
        let target = Target::CreateRevision(self.token().0.cast_signed());
        Compare { keys: KeyRange::key(self.key()), relation: Relation::Equal, target }
    }

    /// Returns when the lock is lost; stop the work that it protects. If the lease cannot be renewed, this happens
    /// before the replicas pass the lock on. Safe to cancel, but each call starts a watch, so keep the future.
    pub async fn lost(&self) -> LockError {
        self.contender.lost(&self.acquired).await
    }

    /// Whether the lease is known to be lost, or its time has run out. This reads the clock and asks no replica.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.contender.is_lost()
    }

    /// Passes the lock on. It is not an error if it was lost already.
    ///
    /// # Errors
    /// As [`Client::call`]. The lock then passes on when its lease ends.
    pub async fn unlock(self) -> Result<(), LockError> {
        Ok(self.contender.leave().await?)
    }
}

impl LockError {
    /// The exit code of a process that ends with this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Call(failure) => failure.exit_code(),
            Self::Lease(_) | Self::Removed => ExitCode::Interrupted,
        }
    }
}
