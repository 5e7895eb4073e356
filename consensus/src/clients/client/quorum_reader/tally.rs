//! The replies to one quorum read.

use super::Agreed;
use crate::clients::frames::read_batch::ReadResult;
use crate::common::outcome::State;
use crate::common::types::{ReplicaId, Sequence, Timestamp};
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use std::cmp::Reverse;

/// At most one reply of each voter.
#[derive(Default)]
pub(super) struct Tally(Vec<Reply>);

struct Reply {
    voter: ReplicaId,
    height: Sequence,
    timestamp: Timestamp,
    digest: Digest,
    whole: Option<Vec<u8>>,
}

impl Tally {
    /// Adds a voter's result from this state, unless it has replied before.
    pub(super) fn add(&mut self, voter: ReplicaId, state: &State, result: ReadResult) {
        if self.has(voter) {
            return;
        }
        let digest =
            if mistake!("read-results-not-compared") { Digest::ZERO } else { result.digest() };
        let whole = match result {
            ReadResult::Whole(whole) => Some(whole),
            ReadResult::Digest(_) => None,
        };
        let (height, timestamp) = (state.height, state.timestamp);
        self.0.push(Reply { voter, height, timestamp, digest, whole });
    }

    pub(super) fn has(&self, voter: ReplicaId) -> bool {
        self.0.iter().any(|reply| reply.voter == voter)
    }

    pub(super) fn replies(&self) -> usize {
        self.0.len()
    }

    /// The largest group of voters that found the same.
    pub(super) fn majority(&self) -> impl Iterator<Item = ReplicaId> {
        let digests = self.0.iter().map(|reply| reply.digest);
        let digest = digests.max_by_key(|digest| self.equal(*digest).count());
        digest.into_iter().flat_map(|digest| self.equal(digest)).map(|reply| reply.voter)
    }

    /// Takes out the result of the newest reply, if `quorum` voters have found it. `f` of them may lie about their
    /// heights.
    pub(super) fn agreed(&mut self, quorum: usize, f: usize) -> Option<Agreed> {
        let digest = self.0.last()?.digest;
        if self.equal(digest).count() < quorum {
            return None;
        }
        let place = if mistake!("read-height-of-one-replica") { 0 } else { f };
        let height = nth_highest(self.equal(digest).map(|reply| reply.height), place)?;
        let timestamp = nth_highest(self.equal(digest).map(|reply| reply.timestamp), place)?;
        let ceiling = self.equal(digest).map(|reply| reply.height).max()?;
        let mut equal = self.0.iter_mut().filter(|reply| reply.digest == digest);
        let answer = equal.find_map(|reply| reply.whole.take())?;
        Some(Agreed { state: State { height, timestamp, answer }, ceiling })
    }

    fn equal(&self, digest: Digest) -> impl Iterator<Item = &Reply> {
        self.0.iter().filter(move |reply| reply.digest == digest)
    }
}

fn nth_highest<V: Ord + Copy>(values: impl Iterator<Item = V>, place: usize) -> Option<V> {
    let mut values: Vec<V> = values.collect();
    values.sort_unstable_by_key(|value| Reverse(*value));
    values.get(place).copied()
}
