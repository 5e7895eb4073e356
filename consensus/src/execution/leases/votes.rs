//! Replicas' votes to end leases.
//!
//! A vote is a request under a replica's own key. It has no session, so it may be executed any number of times and at
//! any later height. That is harmless, because it counts only for the renewals and the voters that it names.
//!
//! | bytes   | content                                                   |
//! |---------|-----------------------------------------------------------|
//! | 9       | the tag [`tagged::LEASES`]                                |
//! | 32      | the digest of the voters                                  |
//! | 8       | the number of leases                                      |
//! | 20 each | a lease (8), and height (8) and index (4) of its renewal  |
//!
//! Its result has the form of a call's, with [`LeaseResponse::Ended`], so that readers of a block find the keys that
//! it removed.

use super::{LEASE_KEYS_MAX, Record, end};
use crate::common::configuration::Configuration;
use crate::common::message::SignedRequest;
use crate::common::quorum::Faults;
use crate::common::types::{ReplicaId, Sequence};
use crate::common::{tagged, wire};
use crate::execution::kv::call::{LeaseId, LeaseResponse, Reply, Response};
use crate::execution::kv::{Budget, Implied, Revisions, Writer};
use crate::execution::sessions::RequestPosition;
use crate::execution::state_machine::StateView;
use crate::execution::storage::StorageError;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use serde::{Deserialize, Serialize};

/// The most leases in one vote.
pub const VOTE_LEASES_MAX: usize = 1_024;

const HEADER_BYTES: usize = 9 + 32 + 8;
const LEASE_BYTES: usize = 20;

/// A replica's statement that the time of these leases is up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The [digest of the voters](Configuration::members_digest) among which it counts. An epoch would not do: a liar
    /// can end epochs by asking to rejoin, and would void each vote before the next one is ordered.
    pub voters: Digest,
    /// Each lease with the renewal from which it was timed.
    pub leases: Vec<(LeaseId, RequestPosition)>,
}

/// The votes to end one lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The digest of the voters when the votes were cast. They lapse when the voters change.
    pub voters: Digest,
    /// The replicas that have voted.
    pub cast: Vec<ReplicaId>,
}

/// The facts by which the votes of one block are counted.
pub(crate) struct Electorate<'a> {
    pub(crate) configuration: &'a Configuration,
    pub(crate) faults: Faults,
    pub(crate) height: Sequence,
}

impl Vote {
    /// The operations of a request that casts this vote.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(tagged::LEASES, &wire::encode(self))
    }

    /// The vote in a request's operations, if they hold one of at most [`VOTE_LEASES_MAX`] leases.
    #[must_use]
    pub fn decode(operations: &[u8]) -> Option<Self> {
        let body = tagged::body(tagged::LEASES, operations)?;
        let vote: Self = wire::decode(body, wire::FRAME_BYTES_MAX).ok()?;
        (vote.leases.len() <= VOTE_LEASES_MAX).then_some(vote)
    }

    /// The most leases in a vote whose request may have so many bytes.
    pub(crate) fn leases_max(request_bytes_max: u32) -> usize {
        let bytes = request_bytes_max as usize;
        let spare = bytes.saturating_sub(SignedRequest::OVERHEAD_BYTES + HEADER_BYTES);
        VOTE_LEASES_MAX.min(spare / LEASE_BYTES)
    }
}

impl Record {
    /// The replicas whose votes to end this lease count among these voters.
    #[must_use]
    pub fn votes(&self, voters: &Digest) -> &[ReplicaId] {
        let counts = |tally: &&Tally| {
            tally.voters == *voters || mistake!("lease-votes-outlast-their-voters")
        };
        self.tally.as_ref().filter(counts).map_or(&[], |tally| &tally.cast)
    }
}

impl Electorate<'_> {
    /// Counts the vote in a replica's request, ends each lease that has enough votes then, and returns the result.
    ///
    /// `deleted` counts the keys that this replica's votes have removed in this block. Each voter may remove as many as
    /// one lease can have, whatever clients and other voters have used. A vote beyond that is not stored, so that its
    /// replica casts it again. `budget` only bounds the keys that the result lists.
    pub(crate) fn count(
        &self,
        view: &mut dyn StateView,
        (voter, operations): (ReplicaId, &[u8]),
        deleted: &mut u32,
        budget: &mut Budget,
    ) -> Result<Vec<u8>, StorageError> {
        let voters = self.configuration.members_digest;
        let vote = Vote::decode(operations);
        let valid = vote.filter(|vote| vote.voters == voters && self.is_voter(voter));
        let (mut ended, mut implied) = (Vec::new(), Implied::default());
        for (lease, renewal) in valid.into_iter().flat_map(|vote| vote.leases) {
            let Some(record) = Record::read(&*view, lease)? else { continue };
            let mut cast = record.votes(&voters).to_vec();
            if !is_current(&record, renewal) || cast.contains(&voter) {
                continue;
            }
            cast.push(voter);
            if cast.len() < self.votes_needed() {
                Record { tally: Some(Tally { voters, cast }), ..record }.write(view, lease);
            } else if *deleted + record.keys <= LEASE_KEYS_MAX {
                *deleted += record.keys;
                let mut writer = Writer::new(view, self.height);
                end::<StorageError>(&mut writer, lease, &record, |_| Ok(()))?;
                implied.add_removed(writer.removed(), budget);
                writer.finish();
                ended.push(lease);
            }
        }
        let revision = Revisions::load(&*view)?.map(|it| it.current).unwrap_or_default();
        let response = Response::Lease(LeaseResponse::Ended(ended));
        Ok(implied.result(&Ok(Reply { revision, response })))
    }

    fn is_voter(&self, replica: ReplicaId) -> bool {
        self.configuration.members.iter().any(|member| member.id == replica)
    }

    fn votes_needed(&self) -> usize {
        if mistake!("lease-ends-by-one-vote") {
            return 1;
        }
        self.faults.of(self.configuration.members.len()).f_plus_one()
    }
}

/// Whether the lease has not been renewed since the renewal that a vote names.
fn is_current(record: &Record, renewal: RequestPosition) -> bool {
    record.renewal == renewal || mistake!("lease-vote-outlasts-renewal")
}
