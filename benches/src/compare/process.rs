//! A child process that does not outlive its measurement.

use conclave_client::cli::output::Failure;
use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The time between two looks at a process, or at a cluster that starts.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running program. Dropping it kills the process.
pub(super) struct Process(Child);

impl Process {
    /// Starts a program, whose standard output and error go to these files.
    pub(super) fn start(command: &mut Command, out: &Path, log: &Path) -> Result<Self, Failure> {
        let create =
            |path| File::create(path).map_err(|error| Failure::file("write", path, &error));
        let child = command.stdin(Stdio::null()).stdout(create(out)?).stderr(create(log)?).spawn();
        child
            .map(Self)
            .map_err(|error| Failure::file("run", command.get_program().as_ref(), &error))
    }

    /// Waits for its end, and returns whether it succeeded.
    pub(super) async fn succeeds(mut self) -> bool {
        loop {
            match self.0.try_wait() {
                Ok(None) => tokio::time::sleep(POLL_INTERVAL).await,
                Ok(Some(status)) => return status.success(),
                Err(_) => return false,
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
