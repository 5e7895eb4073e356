//! The watchdog of a system that cannot list a job's processes, such as macOS. It runs beside the command, and kills that and its
//! process group if `conclave` dies or misses its deadline.
//!
//! Its standard input brings the [`deadlines`](super::deadlines), and before them the command's id in the same form.

use conclave_client_lib::internal::{since_boot, sleep_while};
use conclave_system::process::start_group;
use conclave_system::signals::{Hangups, Interrupts};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;

use super::deadlines::Deadlines;

/// The name under which this program is such a watchdog.
pub(super) const NAME: &str = "group-watchdog";

/// The process. Dropping this ends it, and leaves the command alone.
pub(super) struct GroupWatchdog {
    process: Child,
    pub(super) deadlines: Deadlines,
}

impl GroupWatchdog {
    /// Starts the process, which waits for [`Self::aim`].
    pub(super) fn start() -> io::Result<Self> {
        let (deadlines, theirs) = Deadlines::new()?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg0(NAME).stdin(theirs).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self { process: start_group(&mut command)?, deadlines })
    }

    /// Names the command, and its first deadline.
    pub(super) fn aim(&self, command: Pid, deadline: Option<Duration>) {
        self.deadlines.send(command.as_raw_pid().unsigned_abs().into());
        self.deadlines.set(deadline.unwrap_or(Duration::MAX));
    }
}

impl Drop for GroupWatchdog {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// The life of the watchdog.
pub(super) async fn guard() -> io::Result<()> {
    let _ignored = (Interrupts::catch()?, Hangups::catch()?);
    let mut input = pipe::Receiver::from_file(conclave_system::streams::input()?)?;
    let command = i32::try_from(input.read_u64_le().await?).ok().and_then(Pid::from_raw);
    let command = command.ok_or(io::ErrorKind::InvalidInput)?;
    let mut deadline = Duration::MAX;
    loop {
        tokio::select! {
            biased;
            next_ms = input.read_u64_le() => match next_ms {
                Ok(next_ms) => deadline = Duration::from_millis(next_ms),
                Err(_) => break,
            },
            () = sleep_while(|| deadline.saturating_sub(since_boot())) => break,
        }
    }
    // A command that reads from the terminal leads no group.
    let _ = kill_process_group(command, Signal::KILL);
    Ok(kill_process(command, Signal::KILL)?)
}
