//! A change of a key, with its place, its author and its cause.

use crate::applications::is_bookkeeping;
use crate::governance::EventPrefixes;
use crate::kv::call::PutLease;
use crate::types::{ClientId, RequestPosition, Sequence, Timestamp};
use conclave_crypto::Digest;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// The place of a change in the ledger. Ordered as executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChangePlace {
    /// The request that made it.
    pub position: RequestPosition,
    /// Its number among all changes of that request, from 0.
    pub step: u32,
}

/// One put or delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The new version and value; `None` for a delete.
    pub put: Option<(u64, ByteBuf)>,
    /// The lease, as the put has named it.
    pub lease: PutLease,
    /// Where it was made. Without an origin, only the height is known.
    pub place: ChangePlace,
    /// `None` for a row of a snapshot.
    pub origin: Option<ChangeOrigin>,
}

/// The author, the time and the cause of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeOrigin {
    /// The time of its block.
    pub time: Timestamp,
    /// The key that signed the request: a client's, an owner's or a replica's, as the cause says.
    pub signer: ClientId,
    /// The organization, if the signer is a client.
    pub organization: Option<String>,
    /// The kind of request.
    pub cause: ChangeCause,
    /// Whether an application wrote the key under the prefix of its events.
    pub is_event: bool,
}

/// The kinds of requests that change keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeCause {
    /// A client wrote to the store.
    Write,
    /// A client called this application.
    Call(String),
    /// An owner cast the last vote for this proposal, which deploys or configures an application.
    Deployment(Digest),
    /// An owner submitted rows of an earlier cluster, as this proposal allows.
    Recovery(Digest),
    /// A replica cast the vote that ended the key's lease.
    Expiry,
}

impl ChangeCause {
    /// Whether an application's code has made the change.
    #[must_use]
    pub fn is_of_application(&self) -> bool {
        matches!(self, Self::Call(_) | Self::Deployment(_))
    }
}

impl ChangePlace {
    /// The place before all changes of this block.
    #[must_use]
    pub fn start_of(height: Sequence) -> Self {
        Self { position: RequestPosition { height, index: 0 }, step: 0 }
    }
}

impl Change {
    /// Its bytes in a reply, roughly.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.put.as_ref().map_or(0, |(_, value)| value.len())
    }

    /// Whether an application has written it, and it [only helps to find other rows](is_bookkeeping).
    #[must_use]
    pub fn is_bookkeeping(&self) -> bool {
        self.origin.as_ref().is_some_and(|it| it.cause.is_of_application())
            && self.put.as_ref().is_some_and(|(_, value)| is_bookkeeping(&self.key, value))
    }

    /// Fills in what only the registry knows. It may be that of any later state: a client never changes its organization, and
    /// only an application can write under its events' prefix from the first event on.
    ///
    /// # Errors
    /// That of `organization_of`.
    pub fn attribute<E>(
        &mut self,
        events: &EventPrefixes,
        organization_of: impl FnOnce(&ClientId) -> Result<Option<String>, E>,
    ) -> Result<(), E> {
        let Some(origin) = &mut self.origin else { return Ok(()) };
        if matches!(origin.cause, ChangeCause::Write | ChangeCause::Call(_)) {
            origin.organization = organization_of(&origin.signer)?;
        }
        // Before the prefix was closed, any writer could put an imitation there.
        origin.is_event = origin.cause.is_of_application() && events.owner_of(&self.key).is_some();
        Ok(())
    }
}
