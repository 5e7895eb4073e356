//! The liar in quorum reads and stale reads.
//!
//! Tries: replies with the first result that it ever found for a read, with a height that no ledger has, or with both.
//! Stopped by: a client needs equal results of a quorum, or of f+1 voters for a stale read, and takes a height that
//! f+1 of them have reached.

use super::{Adversary, Attack, Make};
use conclave_protocol::frames::read_batch::{ReadBatch, ReadResult, Results};
use conclave_protocol::outcome::State;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

pub(super) fn attack() -> Attack {
    Attack {
        name: "read-liar",
        tries: "replies to reads with old values and future heights",
        make: Make::Replica(|random| {
            let (is_old, is_ahead) = *random.pick(&[(true, false), (false, true), (true, true)]);
            Box::new(ReadLiar { is_old, is_ahead, first: BTreeMap::new() })
        }),
    }
}

struct ReadLiar {
    is_old: bool,
    is_ahead: bool,
    /// The first result of each transaction, whole and as a digest.
    first: BTreeMap<(Vec<u8>, bool), ReadResult>,
}

impl Adversary for ReadLiar {
    fn reading(&mut self, batch: &ReadBatch<'_>, height: &mut Sequence, results: &mut Results) {
        if self.is_ahead {
            *height = Sequence(1 << 62);
        }
        if self.is_old {
            for (transaction, result) in batch.transactions.iter().zip(&mut results.results) {
                let first = self.first.entry((transaction.to_vec(), batch.digests));
                *result = first.or_insert_with(|| result.clone()).clone();
            }
        }
    }

    fn reading_stale(&mut self, operations: &[u8], state: &mut State) {
        if self.is_ahead {
            state.height = Sequence(1 << 62);
        }
        if self.is_old {
            let first = self.first.entry((operations.to_vec(), false));
            if let ReadResult::Whole(first) =
                first.or_insert_with(|| ReadResult::Whole(state.answer.clone()))
            {
                state.answer.clone_from(first);
            }
        }
    }
}
