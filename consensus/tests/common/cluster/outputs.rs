//! Carrying out replicas' outputs, on journals and ledgers in memory.

use super::{Cluster, Clustered, Event};
use crate::common::Ledger;
use crate::common::driver::truncate;
use conclave_consensus::host::{BackgroundTask, LedgerTask, ReplicaEvent, ReplicaOutput};
use conclave_engines::engine::{Input, To};
use conclave_protocol::decision::{Committed, RUN_BLOCKS, RUN_BYTES};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

impl<E: Clustered> Cluster<E> {
    /// Runs a replica until it has nothing left to do.
    pub(super) fn drive(&mut self, id: u16) {
        while let Some(node) = self.nodes.get_mut(&id) {
            let output = node.replica.poll();
            node.replica.engine().check_state(&mut self.checks, id);
            let Some(output) = output else { return };
            self.carry_out(id, output);
        }
    }

    fn carry_out(&mut self, id: u16, output: ReplicaOutput<E::Message>) {
        E::check_output(&mut self.checks, id, &output);
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        match output {
            ReplicaOutput::Write(write) => {
                node.writes.begin(write, self.now, self.wires.sync_ms, &mut self.rng);
            }
            ReplicaOutput::TruncateJournal(height) => truncate(&mut node.disk.journal, height),
            ReplicaOutput::Send { to, message } => self.transmit(id, to, &message),
            ReplicaOutput::Ledger(LedgerTask::Commit(committed)) if self.wires.execute_ms > 0 => {
                let free = self.ledger_free_ms.entry(id).or_default();
                *free = (*free).max(self.now) + self.wires.execute_ms;
                let after = *free - self.now;
                self.schedule(after, Event::Executed { at: id, committed });
            }
            ReplicaOutput::Ledger(LedgerTask::Commit(committed)) => self.execute(id, &committed),
            ReplicaOutput::Background(BackgroundTask::Supply { to, after }) => {
                self.supply(id, to, after)
            }
            ReplicaOutput::Background(BackgroundTask::SupplyEpochEnd { to, epoch }) => {
                let ends = &node.ledger.epoch_ends;
                let end = ends.iter().find(|end| end.header.epoch == epoch).cloned();
                if let Some(message) = end.and_then(E::epoch_ended) {
                    self.ends_supplied += 1;
                    self.transmit(id, To::One(to), &message);
                }
            }
            ReplicaOutput::Ledger(LedgerTask::Stable(certificate)) => {
                E::store_stable(node, &certificate);
                let height = certificate.checkpoint.height;
                node.replica.host.handle(ReplicaEvent::StableStored(height));
            }
            ReplicaOutput::Ledger(LedgerTask::EpochEnds(ends)) => {
                for end in &ends {
                    node.ledger.keep_end(end);
                    node.disk.ledger.keep_end(end);
                }
            }
            ReplicaOutput::Ledger(LedgerTask::Fetch(height)) => {
                node.installs += 1;
                E::fetch(self, id, height);
            }
            ReplicaOutput::Ledger(LedgerTask::Diverged(certificate)) => {
                node.diverged = true;
                node.installs += 1;
                E::repair(self, id, *certificate);
            }
            ReplicaOutput::Ledger(LedgerTask::Disputed(dispute)) => node.disputes.push(*dispute),
            ReplicaOutput::Ledger(LedgerTask::ReadFrom(token, Some(sequence))) => {
                let executed = self.reads.remove(&token).expect("it was asked once");
                assert!(sequence >= executed, "r{id} serves a stale read");
            }
            ReplicaOutput::Ledger(LedgerTask::ReadFrom(token, None)) => {
                self.reads.remove(&token);
            }
            ReplicaOutput::RolledBack { reason } => node.rolled_back = Some(reason),
            ReplicaOutput::Halted { reason } => node.halted = Some(reason),
            ReplicaOutput::Rejected { reason, .. } => {
                *node.rejects.entry(reason.to_string()).or_default() += 1;
            }
            ReplicaOutput::Background(BackgroundTask::Evidence(evidence)) => {
                node.evidence.push(*evidence)
            }
            ReplicaOutput::Suspected(suspicion) => node.suspicions.push(suspicion),
            ReplicaOutput::Check(batch) => {
                node.checks += 1;
                let valid = node.replica.engine().decode_context().check(&batch);
                self.schedule(1, Event::Checked { at: id, batch: batch.digest(), valid });
            }
            ReplicaOutput::Ledger(task) => panic!("no engine gives such a task: {task:?}"),
            ReplicaOutput::Background(task) => panic!("no engine gives such a task: {task:?}"),
        }
    }

    pub(super) fn execute(&mut self, id: u16, committed: &Committed) {
        let batch = &committed.batch;
        let (known, first) =
            self.history.entry(committed.sequence).or_insert((Arc::clone(batch), id));
        assert_eq!(
            known.digest(),
            batch.digest(),
            "r{id} and r{first} differ at {}",
            committed.sequence
        );
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        if committed.sequence <= node.ledger.height {
            // The engine handed it over before a state took the place of this ledger.
            return;
        }
        let checkpointed = node.ledger.execute(committed);
        node.publish_roster();
        let input = match checkpointed {
            Some(checkpointed) => {
                node.disk.ledger = node.ledger.clone();
                Input::Checkpointed(checkpointed)
            }
            None => Input::Executed(committed.sequence),
        };
        node.replica.push(input);
    }

    fn supply(&mut self, id: u16, to: ReplicaId, after: Sequence) {
        let node = &self.nodes[&id];
        let kept = self.blocks_begin_at.max(after.next());
        let missing = kept > after.next();
        let blocks = node.ledger.blocks.range(kept..);
        let blocks = blocks.take(if missing { 0 } else { RUN_BLOCKS });
        let mut bytes = 0;
        let blocks = blocks.map(|(_, (_, it))| it.clone()).take_while(|it| {
            let before = bytes;
            bytes += it.batch.bytes().len();
            before < RUN_BYTES
        });
        let run: Vec<Committed> = blocks.collect();
        for committed in run {
            self.transmit(id, To::One(to), &E::decided(committed));
        }
    }

    /// Puts a transferred state in the place of a replica's ledger. The engine gets `installed` after the outputs in
    /// flight.
    pub(super) fn replace_ledger(&mut self, id: u16, ledger: Ledger, installed: Input<E::Message>) {
        self.installs += 1;
        let node = self.nodes.get_mut(&id).expect("the replica is up");
        (node.ledger, node.disk.ledger) = (ledger.clone(), ledger);
        node.publish_roster();
        node.replica.push(installed);
    }
}
