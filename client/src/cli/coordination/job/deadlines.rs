//! The pipe on which a watchdog gets its deadlines: milliseconds since the machine's boot, each a little-endian number of 8 bytes.

use std::fs::File;
use std::io::{self, PipeReader, Write as _};
use std::time::Duration;
use tokio::net::unix::pipe;

/// The end that `conclave` has. It never blocks, and closes however `conclave` ends.
pub(super) struct Deadlines(File);

impl Deadlines {
    /// Makes the pipe, and also returns the watchdog's end.
    pub(super) fn new() -> io::Result<(Self, PipeReader)> {
        let (theirs, ours) = io::pipe()?;
        let ours = pipe::Sender::from_owned_fd(ours.into())?.into_nonblocking_fd()?;
        Ok((Self(ours.into()), theirs))
    }

    /// Sets the time at which the job is killed.
    pub(super) fn set(&self, deadline: Duration) {
        self.send(u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX));
    }

    pub(super) fn send(&self, number: u64) {
        // This fails only if the watchdog has ended, or has been paused for thousands of renewals.
        let _ = (&self.0).write_all(&number.to_le_bytes());
    }
}
