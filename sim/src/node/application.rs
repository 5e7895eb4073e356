//! The replicas of a run with an application: their programs, their disks, and their rows at the end.

use super::Node;
use crate::application::{ApplicationRun, PREFIX, ROWS};
use crate::engine::Simulated;
use crate::fabric::Fabric;
use conclave_ledger::storage::TableReader as _;
use conclave_protocol::kv::{Row, prefix_end};
use conclave_protocol::table::Table;

/// Turns of a thousand in which a disk is made to fail at the application's next read.
const READ_FAULTS_PERMILLE: u64 = 15;

impl ApplicationRun {
    /// Now and then makes a disk fail at the next read of the application.
    pub(crate) fn damage<E: Simulated>(&mut self, nodes: &[Node<E>]) {
        if self.has_faults && self.random.chance(READ_FAULTS_PERMILLE) {
            self.random.pick(nodes).ledger.fail_application_read();
        }
    }
}

impl<E: Simulated> Node<E> {
    /// Has the operator install the newest program if this replica has stopped without it, and returns whether it has.
    pub(crate) fn update_program(&self, fabric: &mut Fabric) -> bool {
        let lacks_one = self.process.iter().any(|it| it.ledger.executor().lacking().is_some());
        let outdated = fabric.application.as_mut().map(|run| &mut run.outdated);
        lacks_one && outdated.is_some_and(|it| it.take() == Some(self.id))
    }

    /// Compares the rows under the prefix with the model's, at the end of a run.
    pub(crate) fn compare_application_rows(&self, fabric: &mut Fabric) {
        let Some(run) = &fabric.application else { return };
        if !fabric.checks.roles().is_sound(self.id) || self.height() != Some(run.model.height()) {
            return;
        }
        let (from, to) = (PREFIX.as_bytes(), prefix_end(PREFIX.as_bytes()));
        let stored = self.ledger.scan(Table::Store, from, to.as_deref(), usize::MAX);
        let stored = stored.expect("memory can be read");
        let rows = stored
            .iter()
            .map(|(key, row)| (&key[from.len()..], Row::parse(row).expect("a sound row").value));
        if !rows.eq(run.model.rows()) {
            let what = format!("r{} has other rows than the calls wrote", self.id);
            fabric.checks.report(ROWS, what, fabric.now);
        }
    }
}
