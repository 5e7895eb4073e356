//! Derives the changes of a block, each with its author and its cause.

use crate::common::message::SignedRequest;
use crate::common::outcome::Outcome;
use crate::common::rules::Rules;
use crate::common::types::{ClientId, Sequence, Timestamp};
use crate::common::{tagged, wire};
use crate::execution::executor::BLOCK_ANSWER_BYTES_MAX;
use crate::execution::governance::EventPrefixes;
use crate::execution::kv::call::{KeyRange, LeaseId, PutLease};
use crate::execution::kv::{ANSWER_BYTES_MAX, Effects, KeyChange, effects};
use crate::execution::ledger::StoredBlock;
use crate::execution::sessions::RequestPosition;
use crate::execution::{applications, governance};
use conclave_crypto::Digest;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// The place of a change in the ledger. Ordered as executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Place {
    /// The request that made it.
    pub position: RequestPosition,
    /// Its number among all changes of that request, from 0.
    pub step: u32,
}

/// One put or delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// The new version and value; `None` for a delete.
    pub put: Option<(u64, ByteBuf)>,
    /// The lease, as the put has named it.
    pub lease: PutLease,
    /// Where it was made. Without an origin, only the height is known.
    pub place: Place,
    /// `None` for a row of a snapshot.
    pub origin: Option<Origin>,
}

/// The author, the time and the cause of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Origin {
    /// The time of its block.
    pub time: Timestamp,
    /// The key that signed the request: a client's, an owner's or a replica's, as the cause says.
    pub signer: ClientId,
    /// The organization, if the signer is a client.
    pub organization: Option<String>,
    /// The kind of request.
    pub cause: Cause,
    /// Whether an application wrote the key under the prefix of its events.
    pub is_event: bool,
}

/// The kinds of requests that change keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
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

/// What one request did to a range of keys.
#[derive(Debug)]
#[non_exhaustive]
pub struct Changed {
    /// The request.
    pub position: RequestPosition,
    /// Its changes, in order.
    pub changes: Vec<Change>,
    /// The leases that it has ended in a full block, where its result may not list all of their keys.
    pub unlisted: Vec<LeaseId>,
}

impl Place {
    /// This step of a request.
    #[must_use]
    pub fn new(position: RequestPosition, step: u32) -> Self {
        Self { position, step }
    }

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
        if matches!(origin.cause, Cause::Write | Cause::Call(_)) {
            origin.organization = organization_of(&origin.signer)?;
        }
        // Before the prefix was closed, any writer could put an imitation there.
        origin.is_event = matches!(origin.cause, Cause::Call(_) | Cause::Deployment(_))
            && events.owner_of(&self.key).is_some();
        Ok(())
    }
}

/// What the `wanted` requests of a block did to these keys. The changes are not [attributed](Change::attribute) yet.
pub fn changes_in<'a>(
    block: &'a StoredBlock,
    keys: &'a KeyRange,
    wanted: impl Fn(u32) -> bool + 'a,
) -> impl Iterator<Item = Changed> + 'a {
    let (height, time, mut answered) = (block.header.height, block.header.timestamp, 0);
    let requests = (0..).zip(block.batch.requests.iter().zip(&block.results));
    requests.filter_map(move |(index, (request, result))| {
        // The keys of one vote always fit into an answer of the full size.
        let is_full = answered + ANSWER_BYTES_MAX > BLOCK_ANSWER_BYTES_MAX;
        answered += result.outcome.len();
        let Effects { changes, leases, expired } =
            wanted(index).then(|| effects(request, &result.outcome))?;
        let (position, signer) = (RequestPosition { height, index }, request.key().client);
        let mut cause = None;
        let changes = (0..).zip(changes).filter(|(_, (key, _))| keys.contains(key));
        let changes = changes.map(|(step, (key, change))| {
            let cause = cause.get_or_insert_with(|| cause_of(request, &result.outcome)).clone();
            Change {
                key,
                put: match change {
                    KeyChange::Put { version, value } => Some((version, value.into())),
                    KeyChange::Delete => None,
                },
                lease: leases.get(step as usize).copied().unwrap_or_default(),
                place: Place { position, step },
                origin: Some(Origin { time, signer, organization: None, cause, is_event: false }),
            }
        });
        let unlisted = if is_full { expired } else { Vec::new() };
        Some(Changed { position, changes: changes.collect(), unlisted })
    })
}

/// The cause of a request that has changed a key.
fn cause_of(request: &SignedRequest, result: &[u8]) -> Cause {
    let operations = request.operations().unwrap_or_default();
    if let Some(call) = applications::Request::decode(operations) {
        return Cause::Call(call.without_key().unwrap_or(call).application.to_owned());
    }
    if tagged::body(tagged::LEASES, operations).is_some() {
        return Cause::Expiry;
    }
    if Rules::NEWEST.governs(operations)
        && let Ok(Outcome::Executed(answer)) = wire::decode(result, wire::FRAME_BYTES_MAX)
    {
        match governance::Reply::decode(&answer) {
            Some(governance::Reply::Deployed { proposal, .. }) => {
                return Cause::Deployment(proposal);
            }
            Some(governance::Reply::Recovered { proposal, .. }) => {
                return Cause::Recovery(proposal);
            }
            _ => {}
        }
    }
    Cause::Write
}
