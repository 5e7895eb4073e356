//! Takes the place of the module `job` on Windows, where nothing would stop a command whose lock is lost.

use conclave_config::ExitCode;
use std::ffi::OsString;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use super::interrupts::Interrupts;
use crate::cli::output::Failure;

/// No job can be started.
pub(super) enum Job {}

#[expect(dead_code)]
pub(super) struct Options {
    pub(super) input: Stdio,
    pub(super) uses_terminal: bool,
    pub(super) deadline: Option<Duration>,
}

impl Job {
    /// Refuses any command, before anything is locked or watched for it.
    pub(super) fn check(command: &[OsString]) -> Result<(), Failure> {
        if command.is_empty() { Ok(()) } else { Err(refusal()) }
    }

    pub(super) fn start(_: Command, _: Options) -> Result<Self, Failure> {
        Err(refusal())
    }

    pub(super) async fn wait(
        &mut self,
        _: &mut Interrupts,
        _: impl AsyncFnMut() -> Duration,
    ) -> Result<ExitStatus, Failure> {
        std::future::pending().await
    }

    pub(super) fn finish(self) {}

    pub(super) async fn stop(self) -> Option<String> {
        std::future::pending().await
    }
}

fn refusal() -> Failure {
    let message = "on Windows conclave runs no command, because it could not stop all of its processes; leave out -- CMD, or use WSL 2";
    Failure::new(ExitCode::Usage, message)
}

pub(crate) mod watchdog {
    /// Does nothing on Windows, where `lock`, `elect` and `watch` run no commands.
    pub fn enable_watchdog() {}
}
