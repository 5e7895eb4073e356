//! Metrics of the ledger's floor and of the replica's own snapshot.

use super::gauge;
use conclave_consensus::host::SnapshotOutcome;
use conclave_protocol::types::Sequence;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// How far the ledger is pruned, and whether pruning can go on.
#[derive(Default)]
pub(crate) struct PruningMetrics {
    floor: Gauge,
    snapshot: Gauge,
    lacks_space: Gauge,
}

impl PruningMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        for (name, help, gauge) in [
            ("floor", "Lowest height that is not pruned", &self.floor),
            (
                "snapshot_height",
                "Height of the replica's own snapshot, 0 without one",
                &self.snapshot,
            ),
            (
                "snapshot_lacks_space",
                "1 while the disk is too full for the snapshot that is due, else 0",
                &self.lacks_space,
            ),
        ] {
            conclave.register(name, help, gauge.clone());
        }
    }

    /// The lowest height that is not pruned.
    pub(crate) fn floor(&self) -> Sequence {
        Sequence(self.floor.get().unsigned_abs())
    }

    /// Whether the disk was too full for the last snapshot.
    pub(crate) fn lacks_space(&self) -> bool {
        self.lacks_space.get() > 0
    }

    pub(crate) fn show_floor(&self, floor: Sequence) {
        self.floor.set(gauge(floor.0));
    }

    pub(crate) fn show_snapshot(&self, height: Sequence) {
        self.snapshot.set(gauge(height.0));
    }

    /// Shows how an attempt to save a snapshot has ended.
    pub(crate) fn show_outcome(&self, outcome: &SnapshotOutcome) {
        self.lacks_space.set(matches!(outcome, SnapshotOutcome::NoSpace { .. }).into());
        if let SnapshotOutcome::Saved { height, .. } = outcome {
            self.show_snapshot(*height);
        }
    }
}
