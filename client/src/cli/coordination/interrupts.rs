//! The signals that a command catches while it has a job or a lock to wind up.

use conclave_system::signals::{self, Interrupt};

use crate::cli::common::uncaught;
use crate::cli::output::Failure;

/// SIGINT and SIGTERM, which no longer end this process once this exists.
pub(super) struct Interrupts {
    caught: signals::Interrupts,
    last: Option<Interrupt>,
}

impl Interrupts {
    pub(super) fn new() -> Result<Self, Failure> {
        Ok(Self { caught: signals::Interrupts::catch().map_err(uncaught)?, last: None })
    }

    /// Waits for the next one. Cancel safe.
    pub(super) async fn next(&mut self) -> Interrupt {
        let interrupt = self.caught.next().await;
        *self.last.insert(interrupt)
    }

    /// Runs `work` until the next interrupt; `None` if that comes first.
    pub(super) async fn until_next<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.next() => None,
            result = work => Some(result),
        }
    }

    /// The one that [`Self::next`] returned last.
    pub(super) fn last(&self) -> Option<Interrupt> {
        self.last
    }
}
