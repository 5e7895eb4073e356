//! The replicas of a run with an application: their programs, their disks, and their rows at the end.

use super::model::{Block, ROWS};
use super::{ApplicationRun, PREFIX};
use crate::engine::Simulated;
use crate::fabric::Fabric;
use crate::node::Node;
use conclave_application::Applications;
use conclave_ledger::storage::TableReader as _;
use conclave_protocol::kv::{Row, prefix_end};
use conclave_protocol::table::Table;

/// Turns of a thousand in which a disk is made to fail at the application's next read.
const READ_FAULTS_PERMILLE: u64 = 15;

impl Fabric {
    /// All versions of the run's application.
    pub(crate) fn applications(&self) -> Applications {
        self.application.as_ref().map(|run| run.workload.versions.clone()).unwrap_or_default()
    }

    /// The versions in the program of a replica.
    pub(crate) fn program(&self, replica: u16) -> Applications {
        let all = self.applications();
        let mut codes = all.codes().to_vec();
        if let Some(modules) =
            self.application.as_ref().and_then(|run| run.workload.modules.as_ref())
        {
            codes[0] = modules.decoy;
        }
        if let Some(run) = self.application.as_ref().filter(|run| run.outdated == Some(replica)) {
            codes.pop();
            codes.extend(run.other_build);
        }
        Applications::new(codes, |number| number + 1)
    }

    /// Shows a block of this replica to the application's model.
    pub(crate) fn model_executes(&mut self, replica: u16, block: Block<'_>) {
        if let Some(run) = &mut self.application
            && self.checks.roles().is_sound(replica)
            && let Err((property, what)) = run.model.execute(block, &self.genesis)
        {
            self.checks.report(property, format!("block {}: {what}", block.0.height), self.now);
        }
    }
}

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
