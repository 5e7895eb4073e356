//! The hunt that the author of an application calls from a test.

use super::{Finding, Hunt, Until, hunt};
use crate::application::{Counterexample, Workload};
use crate::check::Violation;
use crate::run;
use conclave_protocol::protocols::EngineKind;
use std::io::Write;
use std::ops::Range;

impl Workload {
    /// Runs these seeds with every protocol, on all cores.
    ///
    /// # Errors
    /// The first seed in which the application's invariant or any other property did not hold.
    pub fn hunt(&self, seeds: Range<u64>) -> Result<(), Counterexample> {
        let jobs = std::thread::available_parallelism().map_or(1, usize::from);
        let (from, until) = (seeds.start, Until::Seeds(seeds.end.saturating_sub(seeds.start)));
        EngineKind::ALL.into_iter().try_for_each(|protocol| {
            let options = self.options(protocol);
            let found = hunt(&Hunt { from, until, jobs, options, stop_at_first: true }, &|_| ());
            found.findings.into_iter().next().map_or(Ok(()), |Finding { seed, violation }| {
                Err(Counterexample { protocol, seed, violation })
            })
        })
    }

    /// Repeats a run, and writes what happens, a line each. Returns the property that did not hold.
    pub fn trace(
        &self,
        protocol: EngineKind,
        seed: u64,
        out: impl Write + 'static,
    ) -> Option<Violation> {
        run::traced(seed, &self.options(protocol), Some(Box::new(out))).violation
    }
}
