//! Stale reads: a result may be old, but it is never invented, and never looks newer than it is.
//!
//! Where replicas do not lie, the result is the key's value at the height that comes with it, and the time is that of
//! this block. Where they may lie, the key had that value in an executed block of at least that height and that time.

use super::revisions::steps;
use super::{Check, Fact, Roles};
use crate::history::ClientResult;
use conclave_crypto::reached;
use conclave_protocol::kv::Operation;
use conclave_protocol::message::{Batch, BlockHeader, BlockResult};
use conclave_protocol::types::{Sequence, Timestamp};
use std::collections::BTreeMap;

/// The past of the store, as the transactions of the executed blocks made it.
#[derive(Default)]
pub(super) struct StaleReads {
    /// The highest block of a sound replica.
    sound_tip: Sequence,
    /// The time of each block.
    times: BTreeMap<Sequence, Timestamp>,
    /// The value of each key after each block that wrote it.
    values: BTreeMap<Vec<u8>, BTreeMap<Sequence, Option<Vec<u8>>>>,
}

impl Check for StaleReads {
    fn name(&self) -> &'static str {
        "stale reads"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            // Where ledgers split, f+1 replicas with wrong state roots may be the first to execute a block and serve it.
            Fact::Executed { replica, executed } if roles.has_right_results(replica) => {
                if roles.is_sound(replica) {
                    self.sound_tip = self.sound_tip.max(executed.header.height);
                }
                self.follow(&executed.header, &executed.batch, &executed.results)
            }
            Fact::StaleRead { client, key, found, height, timestamp } => {
                let tip = self.times.keys().next_back().copied().unwrap_or_default();
                if height > tip {
                    return Err(format!("c{client} reads at {height}, which no replica has"));
                }
                if height > self.sound_tip {
                    reached!("only replicas with wrong state roots have the block of a stale read");
                }
                let may_lie = roles.genesis.faults().replicas_may_lie();
                let is_true_at = |block| {
                    let time = self.times.get(&block);
                    let is_in_time =
                        time.is_none_or(|it| *it == timestamp || (may_lie && *it > timestamp));
                    is_in_time
                        && (*found == ClientResult::Refused
                            || *found == ClientResult::Get(self.value(key, block)))
                };
                let newest = if may_lie { tip } else { height };
                if !(height.0..=newest.0).map(Sequence).any(is_true_at) {
                    let key = String::from_utf8_lossy(key);
                    return Err(format!(
                        "c{client} finds {found:?} for {key} at {height} and {timestamp:?}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl StaleReads {
    fn follow(&mut self, header: &BlockHeader, batch: &Batch, results: &[BlockResult]) {
        let height = header.height;
        if self.times.insert(height, header.timestamp).is_some() {
            return;
        }
        for (request, result) in batch.requests.iter().zip(results) {
            let steps = request.operations().and_then(|it| steps(it, &result.outcome));
            for (operation, _) in steps.unwrap_or_default() {
                let (key, value) = match operation {
                    Operation::Put { key, value } => (key, Some(value)),
                    Operation::Delete { key } => (key, None),
                    Operation::Get { .. } | Operation::Range { .. } => continue,
                };
                self.values.entry(key).or_default().insert(height, value);
            }
        }
    }

    fn value(&self, key: &[u8], height: Sequence) -> Option<Vec<u8>> {
        self.values.get(key)?.range(..=height).next_back()?.1.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{block, executed, roles};
    use super::*;

    #[test]
    fn a_block_of_a_damaged_replica_counts_only_if_nothing_but_the_state_root_is_wrong() {
        let (found, height, timestamp) = (&ClientResult::Get(None), Sequence(1), Timestamp(0));
        let read = Fact::StaleRead { client: 0, key: b"k", found, height, timestamp };
        let (mut check, mut roles) = (StaleReads::default(), roles(4, &[]));
        roles.damaged.extend([2, 3]);
        roles.miscomputing.insert(3);
        check.see(&executed(2, &block(1, &[])), &roles).unwrap();
        assert!(check.see(&read, &roles).is_err());
        check.see(&executed(3, &block(1, &[])), &roles).unwrap();
        assert!(check.see(&read, &roles).is_ok());
    }

    #[test]
    fn a_stale_result_may_look_older_than_it_is_but_not_newer() {
        let times = (1..=3).map(|height| (Sequence(height), Timestamp(10 * height))).collect();
        let writes = [(Sequence(1), Some(vec![1])), (Sequence(3), Some(vec![3]))];
        let mut check = StaleReads {
            sound_tip: Sequence(0),
            times,
            values: [(b"k".to_vec(), writes.into())].into(),
        };
        for (value, height, time, is_accepted) in [
            (1, 2, 20, true),
            (3, 1, 5, true),
            (1, 3, 20, false),
            (1, 2, 30, false),
            (3, 4, 30, false),
            (2, 0, 0, false),
        ] {
            let (found, height, timestamp) =
                (&ClientResult::Get(Some(vec![value])), Sequence(height), Timestamp(time));
            let read = Fact::StaleRead { client: 0, key: b"k", found, height, timestamp };
            assert_eq!(
                check.see(&read, &roles(4, &[])).is_ok(),
                is_accepted,
                "{value} at {height}"
            );
        }
    }
}
