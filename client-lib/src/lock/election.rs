//! Elections: locks whose holder, the leader, publishes a value.

use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::{Entry, KeyRange, OpResult, Response, Revision, Txn};
use conclave_protocol::lock::{claims, holder};

use super::contender::{retrying, until_changed};
use super::{Lock, LockError};
use crate::call_failure::CallFailure;
use crate::client::Client;

/// The leadership of an election, which this process has won. Dropping it resigns in the background.
#[derive(Debug)]
pub struct Leadership(pub(super) Lock);

/// Follows the leader of an election.
#[derive(Debug)]
pub struct Leaders {
    client: Client,
    name: Vec<u8>,
    /// The leader that was last returned, and the revision up to which it is known to be current.
    seen: Option<(Option<Entry>, Revision)>,
}

impl Leadership {
    /// The lock that the leader holds: its token, its receipt, and the wait for its loss.
    #[must_use]
    pub fn lock(&self) -> &Lock {
        &self.0
    }

    /// Publishes another value, without another election.
    ///
    /// # Errors
    /// [`LockError::Removed`] if this process no longer leads; else as [`Client::call`].
    pub async fn proclaim(&self, value: &[u8]) -> Result<(), LockError> {
        let contender = &self.0.contender;
        let then = vec![contender.claim().put(value).into()];
        let txn = Txn { compares: vec![self.0.guard()], then, otherwise: Vec::new() };
        let response = contender.call(&txn.into()).await?.response;
        let leads = matches!(response, Response::Op(OpResult::Txn(txn)) if txn.succeeded);
        if leads { Ok(()) } else { Err(LockError::Removed) }
    }

    /// Lets the next candidate lead.
    ///
    /// # Errors
    /// As [`Lock::unlock`].
    pub async fn resign(self) -> Result<(), LockError> {
        self.0.unlock().await
    }
}

impl Leaders {
    pub(super) fn new(client: &Client, name: &[u8]) -> Self {
        let client = client.clone().with_consistency(Consistency::Linearizable);
        Self { client, name: name.to_vec(), seen: None }
    }

    /// The first call returns the current leader. Each later call waits until the leader or its value changes. `None` means that
    /// nobody leads. If changes follow each other quickly, all but the last may be skipped. Safe to cancel.
    ///
    /// # Errors
    /// As [`Client::list`]. Only the first call times out; later ones wait for the cluster.
    pub async fn next(&mut self) -> Result<Option<Entry>, CallFailure> {
        let (client, read) = (&self.client, holder(&self.name));
        loop {
            let mut listed = match &self.seen {
                None => client.list(&read).await?,
                Some((leader, revision)) => {
                    let own_key = |leader: &Entry| KeyRange::key(leader.key.clone());
                    let keys = leader.as_ref().map_or_else(|| claims(&self.name), own_key);
                    retrying(|| until_changed(client, keys.clone(), *revision)).await?;
                    retrying(|| client.list(&read)).await?
                }
            };
            let leader = listed.result.entries.pop();
            let before = self.seen.replace((leader.clone(), listed.revision));
            if before.is_none_or(|(before, _)| before != leader) {
                return Ok(leader);
            }
        }
    }
}
