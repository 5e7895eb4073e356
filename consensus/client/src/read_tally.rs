//! The replies to one read, as all readers count them: one vote for each voter, and results compared by their digests.

use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::frames::read_batch::ReadResult;
use conclave_protocol::outcome::State;
use conclave_protocol::own_voters::OwnVoters;
use conclave_protocol::types::{ReplicaId, Sequence, Timestamp};
use std::cmp::Reverse;

/// At most one vote of each voter, in the order of their first replies. `C` is what a voter claims about the state that
/// it has read.
pub(super) struct Tally<C>(Vec<Vote<C>>);

/// One voter's reply.
pub(super) struct Vote<C> {
    pub(super) voter: ReplicaId,
    pub(super) claim: C,
    /// The digest of its result; `None` if the voter has no result.
    pub(super) digest: Option<Digest>,
    /// The result, unless the voter sent only the digest.
    whole: Option<Vec<u8>>,
}

/// The height and the time of a state.
pub(super) type Position = (Sequence, Timestamp);

impl<C> Vote<C> {
    pub(super) fn new(voter: ReplicaId, claim: C, result: Option<ReadResult>) -> Self {
        let digest = result.as_ref().map(ReadResult::digest);
        let whole = match result {
            Some(ReadResult::Whole(whole)) => Some(whole),
            Some(ReadResult::Digest(_)) | None => None,
        };
        Self { voter, claim, digest, whole }
    }
}

impl<C> Default for Tally<C> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<C> Tally<C> {
    /// Adds a vote, in place of its voter's earlier one.
    pub(super) fn add(&mut self, vote: Vote<C>) {
        match self.0.iter_mut().find(|earlier| earlier.voter == vote.voter) {
            Some(earlier) if !mistake!("read-reply-counted-twice") => *earlier = vote,
            Some(_) | None => self.0.push(vote),
        }
    }

    pub(super) fn remove(&mut self, voter: ReplicaId) {
        self.0.retain(|vote| vote.voter != voter);
    }

    /// The claim of this voter, if it has replied.
    pub(super) fn claim(&self, voter: ReplicaId) -> Option<&C> {
        self.0.iter().find(|vote| vote.voter == voter).map(|vote| &vote.claim)
    }

    pub(super) fn has(&self, voter: ReplicaId) -> bool {
        self.claim(voter).is_some()
    }

    /// The number of voters that have replied.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn claims(&self) -> impl Iterator<Item = &C> + Clone {
        self.0.iter().map(|vote| &vote.claim)
    }

    /// The claims of the client's own replicas.
    pub(super) fn own_claims(&self, own: &OwnVoters) -> impl Iterator<Item = &C> + Clone {
        self.0.iter().filter(|vote| own.contains(vote.voter)).map(|vote| &vote.claim)
    }

    /// Whether an own replica has replied, if the client demands that.
    pub(super) fn has_own(&self, own: &OwnVoters) -> bool {
        own.are_met_by(self.0.iter().map(|vote| vote.voter))
    }

    /// The digest of a result that `needed` voters have found, an `own` one among them. Only those whose claims count are counted.
    pub(super) fn agreed(
        &self,
        needed: usize,
        own: &OwnVoters,
        counts: impl Fn(&C) -> bool,
    ) -> Option<Digest> {
        let voters = |digest| self.equal(digest).filter(|it| counts(&it.claim)).map(|it| it.voter);
        self.0.iter().filter(|it| counts(&it.claim)).filter_map(|it| it.digest).find(|digest| {
            voters(*digest).count() >= needed
                && (own.are_met_by(voters(*digest)) || mistake!("read-without-own-replica"))
        })
    }

    /// The result with this digest, if a voter has sent it whole.
    pub(super) fn whole(&self, digest: Digest) -> Option<&[u8]> {
        self.equal(digest).find_map(|vote| vote.whole.as_deref())
    }

    /// The largest group of voters that found the same.
    pub(super) fn majority(&self) -> impl Iterator<Item = ReplicaId> {
        let digests = self.0.iter().filter_map(|vote| vote.digest);
        let digest = digests.max_by_key(|digest| self.equal(*digest).count());
        digest.into_iter().flat_map(|digest| self.equal(digest)).map(|vote| vote.voter)
    }

    fn equal(&self, digest: Digest) -> impl Iterator<Item = &Vote<C>> {
        self.0.iter().filter(move |vote| vote.digest == Some(digest))
    }
}

impl Tally<Position> {
    /// Takes out the result that `needed` voters have found, and returns it with the highest height that one of them
    /// named.
    ///
    /// `f` of these voters may lie, so the state has the greatest height and the greatest time that f+1 of them have reached. A
    /// liar can make a result look older than it is, but never newer. The state is also never newer than that of an `own`
    /// replica.
    pub(super) fn take_agreed(
        &mut self,
        needed: usize,
        f: usize,
        own: &OwnVoters,
    ) -> Option<(State, Sequence)> {
        let digest = self.agreed(needed, own, |_| true)?;
        let positions = || self.equal(digest).map(|vote| vote.claim);
        let mut height = nth_highest(positions().map(|(height, _)| height), f)?;
        let mut timestamp = nth_highest(positions().map(|(_, timestamp)| timestamp), f)?;
        let of_own = self.equal(digest).filter(|vote| own.contains(vote.voter));
        if let Some(reached) = of_own.map(|vote| vote.claim).max() {
            (height, timestamp) = (height.min(reached.0), timestamp.min(reached.1));
        }
        let ceiling = positions().map(|(height, _)| height).max()?;
        let mut equal = self.0.iter_mut().filter(|vote| vote.digest == Some(digest));
        let answer = equal.find_map(|vote| vote.whole.take())?;
        Some((State { height, timestamp, answer }, ceiling))
    }
}

fn nth_highest<V: Ord + Copy>(values: impl Iterator<Item = V>, place: usize) -> Option<V> {
    let mut values: Vec<V> = values.collect();
    values.sort_unstable_by_key(|value| Reverse(*value));
    values.get(place).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result, height and time on which two voters agree. A reply is a voter with these three.
    fn agreed(replies: &[(u16, u8, u64, u64)]) -> Option<(u8, u64, u64)> {
        let mut tally = Tally::default();
        for &(voter, result, height, time) in replies {
            let (position, result) =
                ((Sequence(height), Timestamp(time)), ReadResult::Whole(vec![result]));
            tally.add(Vote::new(ReplicaId(voter), position, Some(result)));
        }
        let (state, _) = tally.take_agreed(2, 1, &OwnVoters::default())?;
        Some((state.answer[0], state.height.0, state.timestamp.0))
    }

    #[test]
    fn a_result_needs_equal_replies_of_different_voters() {
        assert_eq!(agreed(&[(0, 1, 500, 50), (1, 2, 501, 51)]), None);
        assert_eq!(agreed(&[(0, 1, 500, 50), (0, 1, 500, 50)]), None);
        assert_eq!(agreed(&[(0, 1, 500, 50), (1, 1, 500, 50)]), Some((1, 500, 50)));
    }

    #[test]
    fn no_liar_makes_a_result_look_newer_than_a_correct_replica_found_it() {
        assert_eq!(agreed(&[(0, 1, 500, 50), (1, 1, u64::MAX, 9)]), Some((1, 500, 9)));
        // The state with the lower height has the later time: height and time are chosen independently.
        assert_eq!(agreed(&[(0, 1, 500, 50), (1, 1, 499, u64::MAX)]), Some((1, 499, 50)));
        // Of three equal results, the second greatest height counts rather than the lowest.
        let replies = [(0, 1, 500, 50), (1, 2, 9, 9), (2, 1, 0, 0), (3, 1, 501, 51)];
        assert_eq!(agreed(&replies), Some((1, 500, 50)));
    }
}
