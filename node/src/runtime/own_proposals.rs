//! Tells which of the decided batches this replica proposed.

use conclave_engines::engine::{SlotStep, StepKind};
use conclave_protocol::types::Sequence;
use std::collections::BTreeSet;

/// The most undecided slots that are remembered; far more than are in flight at a time.
const SLOTS_MAX: usize = 1024;

/// The undecided slots for which the latest proposal was this replica's.
#[derive(Default)]
pub(crate) struct OwnProposals {
    slots: BTreeSet<Sequence>,
    decided: Sequence,
}

impl OwnProposals {
    /// Notes a message that this replica sent, or one that it received.
    pub(super) fn step(&mut self, step: Option<&SlotStep>, is_own: bool) {
        let Some(&SlotStep { kind: StepKind::Proposed, first, last }) = step else { return };
        if is_own {
            let undecided = first.max(self.decided.next()).0..=last.0;
            let free = SLOTS_MAX - self.slots.len();
            self.slots.extend(undecided.take(free).map(Sequence));
        } else {
            self.slots.retain(|slot| !(first..=last).contains(slot));
        }
    }

    /// Notes that a slot is decided, and returns whether this replica proposed its batch.
    pub(super) fn decided(&mut self, sequence: Sequence) -> bool {
        let is_own = self.slots.contains(&sequence);
        self.slots.retain(|slot| *slot > sequence);
        self.decided = sequence;
        is_own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_counts_for_the_replica_that_proposed_last() {
        let proposal = |first, last| SlotStep {
            kind: StepKind::Proposed,
            first: Sequence(first),
            last: Sequence(last),
        };
        let mut own = OwnProposals::default();
        own.step(Some(&proposal(1, 3)), true);
        own.step(Some(&proposal(2, 2)), false);
        let counted = [1, 2, 3, 4].map(|sequence| own.decided(Sequence(sequence)));
        assert_eq!(counted, [true, false, true, false]);
        own.step(Some(&proposal(1, 4)), true);
        assert!(own.slots.is_empty(), "a follower that is behind gets decided batches again");
    }
}
