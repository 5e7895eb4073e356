//! Derives the changes of a block, each with its author and its cause.

use crate::blocks::StoredBlock;
use conclave_protocol::key_changes::{Effects, KeyChange, effects};
use conclave_protocol::kv::call::{KeyRange, LeaseId};
use conclave_protocol::kv::limits::{ANSWER_BYTES_MAX, BLOCK_ANSWER_BYTES_MAX};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::past::{Change, ChangeCause, ChangeOrigin, ChangePlace};
use conclave_protocol::rules::Rules;
use conclave_protocol::types::RequestPosition;
use conclave_protocol::{applications, governance, tagged, wire};

/// What one request did to a range of keys.
#[derive(Debug)]
pub struct Changed {
    /// The request.
    pub position: RequestPosition,
    /// Its changes, in order.
    pub changes: Vec<Change>,
    /// The leases that it has ended in a full block, where its result may not list all of their keys.
    pub unlisted: Vec<LeaseId>,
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
                place: ChangePlace { position, step },
                origin: Some(ChangeOrigin {
                    time,
                    signer,
                    organization: None,
                    cause,
                    is_event: false,
                }),
            }
        });
        let unlisted = if is_full { expired } else { Vec::new() };
        Some(Changed { position, changes: changes.collect(), unlisted })
    })
}

/// The cause of a request that has changed a key.
fn cause_of(request: &SignedRequest, result: &[u8]) -> ChangeCause {
    let operations = request.operations().unwrap_or_default();
    if let Some(call) = applications::Request::decode(operations) {
        return ChangeCause::Call(call.without_key().unwrap_or(call).application.to_owned());
    }
    if tagged::body(tagged::LEASES, operations).is_some() {
        return ChangeCause::Expiry;
    }
    if Rules::NEWEST.governs(operations)
        && let Ok(Outcome::Executed(answer)) = wire::decode(result, wire::FRAME_BYTES_MAX)
    {
        match governance::Reply::decode(&answer) {
            Some(governance::Reply::Deployed { proposal, .. }) => {
                return ChangeCause::Deployment(proposal);
            }
            Some(governance::Reply::Recovered { proposal, .. }) => {
                return ChangeCause::Recovery(proposal);
            }
            _ => {}
        }
    }
    ChangeCause::Write
}
