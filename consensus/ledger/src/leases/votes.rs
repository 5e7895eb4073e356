//! Counts the replicas' [votes](Vote) to end leases.

use super::end;
use crate::budget::{Budget, charged};
use crate::kv::Writer;
use crate::kv::lease_records::{LEASE_KEYS_MAX, Record, Tally};
use crate::revisions::Revisions;
use crate::state_machine::StateView;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::kv::call::{Implied, LeaseResponse, Reply, Response};
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::quorum::Faults;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ReplicaId, RequestPosition, Sequence};

/// The facts by which the votes of one block are counted.
pub(crate) struct Electorate<'a> {
    pub(crate) configuration: &'a Configuration,
    pub(crate) faults: Faults,
    pub(crate) height: Sequence,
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
                // A lease must end whatever its size, so its keys are listed only as far as the budget allows.
                implied.removed.extend(writer.removed().map_while(|key| charged(key, budget).ok()));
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
