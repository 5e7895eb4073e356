//! Measures how long blocks take on this replica, phase by phase.

use conclave_engines::engine::{SlotStep, StepKind};
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;
use std::time::Instant;

use crate::metrics::{BlockPhase, Metrics};

/// The most blocks that are timed at once; far more than are under way at a time.
const BLOCKS_MAX: usize = 256;

/// When the present phase of each block under way began.
#[derive(Default)]
pub(crate) struct BlockTimes {
    begun: BTreeMap<Sequence, (BlockPhase, Instant)>,
}

impl BlockTimes {
    /// Notes a message that was sent or received. Of those that propose the same batch, the first counts.
    pub(super) fn step(&mut self, step: Option<&SlotStep>) {
        if let Some(SlotStep { kind: StepKind::Proposed, last, .. }) = step
            && self.begun.len() < BLOCKS_MAX
        {
            self.begun.entry(*last).or_insert_with(|| (BlockPhase::Agreement, Instant::now()));
        }
    }

    /// Notes that a batch goes to the executor.
    pub(super) fn decided(&mut self, sequence: Sequence, metrics: &Metrics) {
        if let Some((phase, begun)) = self.begun.get_mut(&sequence) {
            metrics.took(*phase, begun.elapsed());
            (*phase, *begun) = (BlockPhase::Execution, Instant::now());
        }
    }

    /// Notes that the ledger holds all blocks up to this height. Proposals up to there that were not decided here are
    /// forgotten.
    pub(super) fn executed(&mut self, height: Sequence, metrics: &Metrics) {
        while let Some(block) = self.begun.first_entry()
            && *block.key() <= height
        {
            if let (BlockPhase::Execution, begun) = block.remove() {
                metrics.took(BlockPhase::Execution, begun.elapsed());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::SentTraffic;

    #[test]
    fn each_phase_of_a_block_is_timed_once_and_undecided_proposals_are_forgotten() {
        let (metrics, mut times) = (Metrics::default(), BlockTimes::default());
        let propose = |times: &mut BlockTimes, sequence| {
            let (first, last) = (Sequence(sequence), Sequence(sequence));
            times.step(Some(&SlotStep { kind: StepKind::Proposed, first, last }));
        };
        propose(&mut times, 1);
        times.decided(Sequence(1), &metrics);
        propose(&mut times, 1);
        for sequence in 2..=1_000 {
            propose(&mut times, sequence);
        }
        assert_eq!(times.begun.len(), BLOCKS_MAX);
        times.executed(Sequence(999), &metrics);
        times.executed(Sequence(1_000), &metrics);
        assert!(times.begun.is_empty());
        let text = metrics.text(SentTraffic::default());
        for phase in ["agreement", "execution"] {
            let count = format!("conclave_block_phase_seconds_count{{phase=\"{phase}\"}} 1");
            assert!(text.contains(&count), "{text}");
        }
    }
}
