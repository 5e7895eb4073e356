//! The process between `conclave` and a command, which kills the job if `conclave` dies or misses its deadline.
//!
//! It is this program under another name, so that `killall conclave` spares it. The standard streams belong to the
//! command, so it opens two pipes of its parent through `/proc`. One brings the [`deadlines`](super::deadlines). The other
//! takes its reports, each a little-endian number of 4 bytes: first 0 once the command runs, or the number of the error that
//! prevented it; then the command's wait status.

use conclave_client_lib::internal::{since_boot, sleep_while};
use conclave_system::process::adopt_orphans;
use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, setpgid, wait};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};

use super::deadlines::Deadlines;
use super::group_watchdog::{self, GroupWatchdog};
use super::processes::{self, Tree};
use crate::cli::output::warn;

/// The name under which this program is a watchdog.
pub(super) const NAME: &str = "job-watchdog";

/// The argument that keeps the command in the process group of `conclave`.
const TERMINAL: &str = "terminal";

/// The time between two checks whether the command has started.
const START_POLL_INTERVAL: Duration = Duration::from_micros(500);

/// Whether this program has called [`enable_watchdog`].
static IS_ENABLED: AtomicBool = AtomicBool::new(false);

/// Lets `lock`, `elect` and `watch` start this program again, as the watchdog of the commands that they run. In such a
/// process this function does not return, so call it first in `main`.
///
/// These commands then also adopt and reap child processes, so the program must not start any of its own meanwhile.
pub fn enable_watchdog() {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    if name == NAME {
        let result = runtime().and_then(|it| it.block_on(guard(&Vec::from_iter(arguments))));
        if result.is_err() {
            Tree::OWN.kill();
        }
        std::process::exit(result.is_err().into());
    }
    if name == group_watchdog::NAME {
        let result = runtime().and_then(|it| it.block_on(group_watchdog::guard()));
        std::process::exit(result.is_err().into());
    }
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// The ends of the pipes that `conclave` has.
pub(super) struct Watchdog {
    pub(super) deadlines: Deadlines,
    reports: pipe::Receiver,
}

impl Watchdog {
    /// Whether a watchdog can be started.
    pub(super) fn is_available() -> bool {
        IS_ENABLED.load(Ordering::Relaxed) && processes::is_visible()
    }

    /// Starts a [`GroupWatchdog`] in place of this one, if it can, and warns once that processes may outlive `conclave`.
    pub(super) fn substitute() -> Option<GroupWatchdog> {
        static WARNING: Once = Once::new();
        let started = IS_ENABLED.load(Ordering::Relaxed).then(GroupWatchdog::start);
        let warning = match &started {
            None => "this program has no watchdog, so the command".to_owned(),
            Some(Err(error)) => format!("cannot start a watchdog: {error}; the command"),
            Some(Ok(_)) => "the command's children cannot be tracked here, so some".to_owned(),
        };
        WARNING.call_once(|| warn(&format!("{warning} may outlive this process")));
        started?.ok()
    }

    /// Starts a watchdog, and waits until that has started the command, so that no signal misses it.
    pub(super) fn start(
        command: &Command,
        input: Stdio,
        uses_terminal: bool,
        deadline: Option<Duration>,
    ) -> io::Result<(Pid, Self)> {
        adopt_orphans()?;
        let (deadlines, their_deadlines) = Deadlines::new()?;
        deadlines.set(deadline.unwrap_or(Duration::MAX));
        let (mut reports, their_reports) = io::pipe()?;
        let this = Self {
            deadlines,
            reports: pipe::Receiver::from_owned_fd(reports.try_clone()?.into())?,
        };
        // This path stays valid when an upgrade replaces the program's file.
        let mut watchdog = Command::new("/proc/self/exe");
        watchdog.arg0(NAME).args([path_of(&their_deadlines), path_of(&their_reports)]);
        watchdog.arg(if uses_terminal { TERMINAL } else { "group" });
        watchdog.arg(command.get_program()).args(command.get_args()).stdin(input);
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => watchdog.env(name, value),
                None => watchdog.env_remove(name),
            };
        }
        let mut child = watchdog.spawn()?;
        let id = Pid::from_child(&child);
        // We still hold the other end of the pipe, so a blocking read would miss the watchdog's death. tokio has made
        // both copies of `reports` nonblocking.
        loop {
            let has_ended = has_ended(id)?;
            let error = match read_number(&mut reports) {
                Ok(0) => return Ok((id, this)),
                Ok(number) => io::Error::from_raw_os_error(number),
                Err(_) if has_ended => died(),
                Err(_) => {
                    std::thread::sleep(START_POLL_INTERVAL);
                    continue;
                }
            };
            Tree::after(id).kill();
            return child.wait().and(Err(error));
        }
    }

    /// Waits for the status of the command. Cancel safe, since a pipe never splits so short a message.
    pub(super) async fn report(&mut self) -> io::Result<ExitStatus> {
        let status = self.reports.read_i32_le().await;
        status.map(ExitStatus::from_raw).map_err(|_| died())
    }
}

/// The life of the watchdog. It ends with the last process of the job, unless `conclave` kills it before.
async fn guard(arguments: &[OsString]) -> io::Result<()> {
    let [deadlines, reports, mode, program, arguments @ ..] = arguments else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let mut deadlines = pipe::OpenOptions::new().open_receiver(deadlines)?;
    let mut reports = File::options().write(true).open(reports)?;
    let mut report = |number: i32| reports.write_all(&number.to_le_bytes());
    let mut exits = signal(SignalKind::child())?;
    let mut deadline = Duration::from_millis(deadlines.read_u64_le().await?);
    let started = if since_boot() < deadline {
        start(Command::new(program).args(arguments), mode == TERMINAL)
    } else {
        Err(Errno::TIMEDOUT.into())
    };
    let error = started.as_ref().err().map(|it| Errno::from_io_error(it).unwrap_or(Errno::INVAL));
    report(error.map_or(0, Errno::raw_os_error))?;
    let command = started?;
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((child, status))) if child == command => report(status.as_raw())?,
            Ok(Some(_)) => {}
            Ok(None) => tokio::select! {
                biased;
                // A pipe never splits so short a message, so no part of one is lost if another branch wins.
                next_ms = deadlines.read_u64_le() => deadline = Duration::from_millis(next_ms?),
                () = sleep_while(|| deadline.saturating_sub(since_boot())) => {
                    Tree::OWN.kill();
                    tokio::task::yield_now().await;
                }
                _ = exits.recv() => {}
            },
            Err(Errno::CHILD) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Starts the command, and protects the watchdog from the signals that are meant for `conclave` or the job.
fn start(command: &mut Command, uses_terminal: bool) -> io::Result<Pid> {
    adopt_orphans()?;
    // Without this, `top` would show the name "exe".
    let _ = std::fs::write("/proc/self/comm", NAME);
    // tokio never removes a handler.
    drop((signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?));
    if !uses_terminal {
        setpgid(None, None)?;
        command.process_group(0);
    }
    let child = Pid::from_child(&command.spawn()?);
    // These come last, since the command inherits the terminal's group, and whatever `nohup` or a shell has ignored.
    setpgid(None, None)?;
    drop((signal(SignalKind::hangup())?, signal(SignalKind::quit())?));
    drop((signal(SignalKind::user_defined1())?, signal(SignalKind::user_defined2())?));
    Ok(child)
}

/// Whether a child has ended. It is not reaped, so its id stays ours.
fn has_ended(child: Pid) -> io::Result<bool> {
    use rustix::process::{WaitId, WaitIdOptions as Options, waitid};
    Ok(waitid(WaitId::Pid(child), Options::EXITED | Options::NOHANG | Options::NOWAIT)?.is_some())
}

fn path_of(pipe: &impl AsRawFd) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), pipe.as_raw_fd())
}

fn read_number(pipe: &mut io::PipeReader) -> io::Result<i32> {
    let mut bytes = [0; 4];
    pipe.read_exact(&mut bytes).map(|()| i32::from_le_bytes(bytes))
}

fn died() -> io::Error {
    io::Error::other("its watchdog has died")
}
