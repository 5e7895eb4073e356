//! The versions of the application that each replica's program has, and the blocks that its model sees.

use super::Fabric;
use crate::application::model::Block;
use conclave_application::Applications;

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
