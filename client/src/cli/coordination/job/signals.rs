//! The signals that a command catches while it has a job or a lock to wind up.

use conclave_config::ExitCode;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::cli::output::Failure;

/// SIGINT and SIGTERM, which no longer end this process once this exists.
pub(in crate::cli::coordination) struct Interrupts {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    last: Option<Signal>,
}

impl Interrupts {
    pub(crate) fn new() -> Result<Self, Failure> {
        let (interrupt, terminate) = (SignalKind::interrupt(), SignalKind::terminate());
        Ok(Self { interrupt: listen(interrupt)?, terminate: listen(terminate)?, last: None })
    }

    /// Waits for the next one. Cancel safe.
    pub(crate) async fn next(&mut self) -> Signal {
        let signal = tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
        };
        *self.last.insert(signal)
    }

    /// Runs `work` until the next interrupt; `None` if that comes first.
    pub(crate) async fn until_next<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.next() => None,
            result = work => Some(result),
        }
    }

    /// The one that [`Self::next`] returned last.
    pub(crate) fn last(&self) -> Option<Signal> {
        self.last
    }
}

/// Starts to catch a signal.
pub(super) fn listen(kind: SignalKind) -> Result<unix::Signal, Failure> {
    unix::signal(kind)
        .map_err(|error| Failure::new(ExitCode::Io, format!("cannot watch for signals: {error}")))
}
