//! The application code that runs at this moment, for a watchdog on another thread.

use conclave_protocol::types::{ClientId, Sequence};
use parking_lot::Mutex;

/// Shows which application an executor is running. Nothing here can end a run: a replica that did so by its clock would
/// refuse a call that a faster one executes.
#[derive(Debug, Default)]
pub struct Activity(Mutex<(u64, Option<ActiveRun>)>);

/// One run of an application's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveRun {
    /// The application's name.
    pub application: &'static str,
    /// Its version.
    pub version: u32,
    /// The block that is being executed, or that a query reads.
    pub height: Sequence,
    /// The key that sent the request.
    pub client: ClientId,
}

impl Activity {
    /// The run in progress, with a number that tells it from all others.
    #[must_use]
    pub fn current(&self) -> Option<(u64, ActiveRun)> {
        let (number, running) = *self.0.lock();
        Some((number, running?))
    }

    /// Shows this run for as long as `run` takes.
    pub fn during<T>(&self, running: ActiveRun, run: impl FnOnce() -> T) -> T {
        {
            let mut shown = self.0.lock();
            *shown = (shown.0.wrapping_add(1), Some(running));
        }
        let result = run();
        self.0.lock().1 = None;
        result
    }
}
