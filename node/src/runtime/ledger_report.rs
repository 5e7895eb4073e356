//! The soundness of the ledger, which the executor's thread reports to the other threads.

use conclave_protocol::dispute::Dispute;
use conclave_protocol::message::Checkpoint;
use conclave_protocol::types::Sequence;
use parking_lot::Mutex;
use std::collections::VecDeque;

/// The checkpoints that a status lists. Replicas that answer at about the same time have one of these in common.
const CHECKPOINTS_MAX: usize = 4;

/// The ledger's dispute, its latest checkpoints, and whether this program can execute its next block.
#[derive(Default)]
pub(crate) struct LedgerReport(Mutex<LedgerReportState>);

#[derive(Default)]
struct LedgerReportState {
    dispute: Option<Dispute>,
    checkpoints: VecDeque<Checkpoint>,
    /// Why the next block will stop this replica.
    obstacle: Option<String>,
}

impl LedgerReport {
    /// Begins with a ledger that was opened or replaced.
    pub(crate) fn reset(&self, checkpoint: Option<Checkpoint>, obstacle: Option<String>) {
        if let Some(reason) = &obstacle {
            tracing::error!(%reason, "this replica will halt at the next block");
        }
        let mut report = self.0.lock();
        (report.checkpoints, report.obstacle) = (checkpoint.into_iter().collect(), obstacle);
    }

    /// Adds a checkpoint that the ledger has finished.
    pub(crate) fn add_checkpoint(&self, checkpoint: Checkpoint) {
        let checkpoints = &mut self.0.lock().checkpoints;
        if checkpoints.len() == CHECKPOINTS_MAX {
            checkpoints.pop_front();
        }
        checkpoints.push_back(checkpoint);
    }

    /// Publishes the dispute, and logs its beginning and its end.
    pub(crate) fn set_dispute(&self, dispute: Option<Dispute>) {
        let before = std::mem::replace(&mut self.0.lock().dispute, dispute.clone());
        match (before, dispute) {
            (None, Some(reason)) => tracing::error!(
                %reason,
                "this replica serves no clients until a checkpoint is stable; run `conclave doctor`"
            ),
            (Some(_), None) => tracing::info!("a stable checkpoint has ended the dispute"),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }

    pub(crate) fn dispute(&self) -> Option<Dispute> {
        self.0.lock().dispute.clone()
    }

    /// The height of the disputed checkpoint.
    pub(crate) fn disputed_height(&self) -> Option<Sequence> {
        self.0.lock().dispute.as_ref().map(|dispute| dispute.checkpoint.height)
    }

    /// The latest checkpoints, the oldest first.
    pub(crate) fn checkpoints(&self) -> Vec<Checkpoint> {
        self.0.lock().checkpoints.iter().cloned().collect()
    }

    /// Why the ledger keeps this replica from being ready.
    pub(crate) fn trouble(&self) -> Option<String> {
        let report = self.0.lock();
        report.obstacle.clone().or_else(|| report.dispute.as_ref().map(Dispute::to_string))
    }
}
