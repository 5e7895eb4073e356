//! The share that this replica has in agreement: the messages that it sends, and the batches that it proposes.

use conclave_engines::engine::StepKind;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StepName {
    step: &'static str,
}

/// The counters. Those of the family are also held directly, because every vote counts in one.
pub(crate) struct StepMetrics {
    sent: Family<StepName, Counter>,
    proposed: Counter,
    prepared: Counter,
    committed: Counter,
    other: Counter,
    /// Decided batches that this replica proposed.
    pub(crate) blocks_proposed: Counter,
}

impl Default for StepMetrics {
    fn default() -> Self {
        let sent = Family::<StepName, Counter>::default();
        let [proposed, prepared, committed, other] = ["proposed", "prepared", "committed", "other"]
            .map(|step| sent.get_or_create(&StepName { step }).clone());
        Self { sent, proposed, prepared, committed, other, blocks_proposed: Counter::default() }
    }
}

impl StepMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        let help = "Messages of agreement sent, one for each receiver, by the step that they take";
        conclave.register("step_messages_sent", help, self.sent.clone());
        let help = "Decided batches that this replica proposed";
        conclave.register("blocks_proposed", help, self.blocks_proposed.clone());
    }

    /// Counts a message to this many peers, which takes this step for a slot of the log, or none.
    pub(crate) fn sent(&self, step: Option<StepKind>, receivers: usize) {
        let counter = match step {
            Some(StepKind::Proposed) => &self.proposed,
            Some(StepKind::Prepared) => &self.prepared,
            Some(StepKind::Committed) => &self.committed,
            None => &self.other,
        };
        counter.inc_by(receivers as u64);
    }
}
