//! Hands decided batches to the ledger: in order, each once, and only as fast as it executes them.

use super::{Core, Hooks};
use crate::engine::Effect;
use conclave_crypto::reached;
use conclave_protocol::decision::{Committed, RUN_BLOCKS, RUN_BYTES};
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::CommitCertificate;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most batches that the ledger was given and has not executed yet.
pub(crate) const UNEXECUTED_MAX: u64 = 64;
/// Decided batches that are kept above the last one handed to the ledger.
const BACKLOG_MAX: u64 = 128;
/// The most bytes of these batches.
const BACKLOG_BYTES_MAX: usize = 16 << 20;

/// Decided batches that wait for the ledger, and that the engine does not hold itself.
#[derive(Default)]
pub(super) struct Backlog {
    batches: BTreeMap<Sequence, Committed>,
    bytes: usize,
}

impl Backlog {
    fn keep(
        &mut self,
        delivered: Sequence,
        certificate: &CommitCertificate,
        batch: &Arc<Batch>,
    ) -> bool {
        assert_eq!(certificate.statement.digest, batch.digest(), "a certificate of another batch");
        let (sequence, size) = (certificate.statement.sequence, batch.bytes().len());
        let next = sequence == delivered.next();
        if sequence <= delivered
            || sequence > delivered.plus(BACKLOG_MAX)
            || (self.bytes + size > BACKLOG_BYTES_MAX && !next)
            || self.batches.contains_key(&sequence)
        {
            return false;
        }
        self.bytes += size;
        self.batches.insert(sequence, committed(certificate, batch));
        true
    }

    /// Whether a further run of decided batches could be kept. `here` is the last one that is here without a gap, and
    /// `delivered` the last one that the ledger was handed.
    pub(super) fn takes_a_run(&self, here: Sequence, delivered: Sequence) -> bool {
        let fits = self.bytes + RUN_BYTES <= BACKLOG_BYTES_MAX
            && here.plus(RUN_BLOCKS as u64) <= delivered.plus(BACKLOG_MAX);
        fits || here <= delivered
    }

    fn take(&mut self, sequence: Sequence) -> Option<Committed> {
        let committed = self.batches.remove(&sequence)?;
        reached!("a decided batch waited for its turn");
        self.bytes -= committed.batch.bytes().len();
        Some(committed)
    }

    /// Drops the batches that were handed to the ledger, from whichever source.
    fn forget_delivered(&mut self, delivered: Sequence) {
        while let Some(entry) = self.batches.first_entry()
            && *entry.key() <= delivered
        {
            self.bytes -= entry.remove().batch.bytes().len();
        }
    }

    /// Drops the batches that an epoch decided above its end: they are void.
    pub(super) fn void_above(&mut self, end: Sequence) {
        for (_, committed) in self.batches.split_off(&end.next()) {
            reached!("what was decided above the end of an epoch is void");
            self.bytes -= committed.batch.bytes().len();
        }
    }
}

fn committed(certificate: &CommitCertificate, batch: &Arc<Batch>) -> Committed {
    Committed {
        sequence: certificate.statement.sequence,
        epoch: certificate.statement.epoch,
        batch: Arc::clone(batch),
        proof: wire::encode(certificate),
    }
}

impl<E: Hooks> Core<E> {
    /// Keeps a decided batch until it can be handed to the ledger, if it is new and near enough. Returns whether it did.
    pub(crate) fn keep_decided(
        &mut self,
        certificate: &CommitCertificate,
        batch: &Arc<Batch>,
    ) -> bool {
        self.backlog.keep(self.delivered, certificate, batch)
    }

    /// The last sequence up to which this replica can hand all batches to the ledger.
    pub(crate) fn decided_here(engine: &E) -> Sequence {
        let core = engine.core();
        let is_here = |it| core.backlog.batches.contains_key(&it) || engine.decision(it).is_some();
        let mut last = core.delivered;
        while is_here(last.next()) {
            last = last.next();
        }
        last
    }

    /// Hands over all batches that the ledger may have now.
    pub(crate) fn deliver(engine: &mut E) {
        while engine.core().may_deliver() {
            let sequence = engine.core().delivered.next();
            let held = engine.decision(sequence).map(|(proof, batch)| committed(proof, batch));
            let Some(next) = held.or_else(|| engine.core_mut().backlog.take(sequence)) else {
                break;
            };
            Self::hand_over(engine, next);
        }
        let core = engine.core_mut();
        core.backlog.forget_delivered(core.delivered);
    }

    /// Batches that were decided above the epoch's last block are void: their proposer did not wait for execution.
    fn may_deliver(&self) -> bool {
        self.awaiting_change.is_none()
            && self.in_epoch(self.delivered.next())
            && !self.checkpoints.diverged()
            && self.delivered.0.saturating_sub(self.executed.0) < UNEXECUTED_MAX
    }

    fn hand_over(engine: &mut E, committed: Committed) {
        let sequence = committed.sequence;
        let (clock, timeout) = (engine.request_clock(), engine.core().learned_timeout_ms());
        for request in &committed.batch.requests {
            engine.core_mut().queue.decided(request, sequence, clock, timeout);
        }
        let after = engine.execution_waits_for();
        let core = engine.core_mut();
        core.delivered = sequence;
        core.delivered_ms = core.now_ms;
        core.epochs.ledger_time = core.epochs.ledger_time.max(committed.batch.timestamp);
        core.marks.on_delivered(sequence, &committed.batch, core.now_ms);
        core.queue.on_delivered(sequence, &committed.batch, core.now_ms);
        core.change_delivered(&committed);
        core.out.push(Effect::Commit { committed: committed.clone(), after });
        engine.on_delivered(committed);
    }

    pub(crate) fn on_executed(&mut self, sequence: Sequence) {
        self.executed = self.executed.max(sequence);
        self.queue.on_executed(sequence);
        self.due.deliver = true;
        self.due.propose = true;
    }

    /// After every step: the batches that wait for the ledger are bounded and accounted for.
    pub(crate) fn assert_caps(&self) {
        let Self { id, delivered, executed, backlog: Backlog { batches, bytes }, .. } = self;
        assert!(
            *delivered <= executed.plus(UNEXECUTED_MAX),
            "the ledger was handed too many batches: r{id} delivered={delivered} executed={executed}"
        );
        assert!(
            batches.first_key_value().is_none_or(|(kept, _)| kept > delivered),
            "delivered batches are kept: r{id} delivered={delivered}"
        );
        assert_eq!(
            batches.is_empty(),
            *bytes == 0,
            "the bytes of the backlog are miscounted: r{id}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::statements::certificate::Statement;
    use conclave_protocol::types::{Epoch, View};

    #[test]
    fn batches_that_the_ledger_got_another_way_leave_the_backlog() {
        let mut backlog = Backlog::default();
        let batch = Arc::new(Batch::null());
        for sequence in (2..=9).map(Sequence) {
            let (epoch, digest) = (Epoch(0), batch.digest());
            let statement = Statement { epoch, view: View(0), sequence, digest };
            let certificate = CommitCertificate { statement, commits: Vec::new() };
            assert!(backlog.keep(Sequence(0), &certificate, &batch));
        }
        backlog.forget_delivered(Sequence(8));
        assert!(backlog.batches.keys().eq([&Sequence(9)]));
        assert_eq!(backlog.bytes, batch.bytes().len());
        backlog.forget_delivered(Sequence(9));
        assert_eq!((backlog.batches.len(), backlog.bytes), (0, 0));
    }
}
