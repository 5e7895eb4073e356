//! The command that runs under a lock. It must not outlive the lock, however that ends.

use conclave_config::ExitCode;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{self, Command, Stdio};
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};

use crate::cli::output::{Failure, warn};

/// The time between SIGTERM and SIGKILL. Replicas end a lease at least half a second after its holder has to give it
/// up, so the command is dead before the lock passes on.
const GRACE: Duration = Duration::from_millis(300);

/// Reads the command's process or group from its standard input. When that input ends, which happens even if this process
/// dies by SIGKILL, it kills the command and then its own group. It closes its output once it ignores signals.
const WATCHDOG: &str = r#"trap '' HUP INT QUIT TERM USR1 USR2; exec >&-; read -r target; read -r _
kill -s KILL -- "$target"; kill -s KILL 0"#;

/// A running command.
pub(super) struct Child {
    process: process::Child,
    /// Whether it is in another process group than this process, so that signals reach the processes that it starts.
    has_group: bool,
    watchdog: Option<process::Child>,
    /// Tells when any child of this process ends.
    exits: unix::Signal,
}

impl Child {
    pub(super) fn start(command: &mut Command) -> Result<Self, Failure> {
        let exits = listen(SignalKind::child())?;
        // Only the foreground process group can read from a terminal.
        let has_group = !io::stdin().is_terminal();
        let watchdog = start_watchdog().inspect_err(|error| {
            warn(&format!(
                "cannot run /bin/sh: {error}; if conclave is killed, the command goes on"
            ));
        });
        let mut watchdog = watchdog.ok();
        if has_group {
            // In the watchdog's group the command is guarded from its first instruction on.
            command.process_group(watchdog.as_ref().map_or(0, |it| it.id().cast_signed()));
        }
        let process = command.spawn();
        let process = process
            .map_err(|error| Failure::file("run", command.get_program().as_ref(), &error))?;
        if let Some(input) = watchdog.as_mut().and_then(|it| it.stdin.as_mut()) {
            let target = format!("{}{}\n", if has_group { "-" } else { "" }, process.id());
            // This fails only if somebody has killed the watchdog.
            let _ = input.write_all(target.as_bytes());
        }
        Ok(Self { process, has_group, watchdog, exits })
    }

    /// Waits for its end, and returns its exit code as a shell reports it. Safe to cancel.
    pub(super) async fn wait(&mut self) -> Result<i32, Failure> {
        loop {
            let status = self.process.try_wait().map_err(|error| {
                Failure::new(ExitCode::Io, format!("cannot wait for the command: {error}"))
            })?;
            if let Some(status) = status {
                return Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)));
            }
            self.exits.recv().await;
        }
    }

    /// Passes on a signal that this process got, unless the terminal has sent it to both.
    pub(super) fn forward(&mut self, signal: Signal) {
        if self.has_group || signal != Signal::INT {
            self.send(signal);
        }
    }

    /// Asks it to end, and kills whatever is left after [`GRACE`].
    pub(super) async fn stop(&mut self) -> Result<(), Failure> {
        self.send(Signal::TERM);
        // Processes that it started may be left, whether or not it ends in time.
        let _ = tokio::time::timeout(GRACE, self.wait()).await;
        self.send(Signal::KILL);
        self.wait().await.map(drop)
    }

    fn send(&mut self, signal: Signal) {
        let pid = Pid::from_child(&self.process);
        // An error means that no process is left.
        if self.has_group {
            // Some commands, such as `timeout`, leave the watchdog's group for one of their own.
            for group in self.watchdog.iter().map(Pid::from_child).chain([pid]) {
                let _ = kill_process_group(group, signal);
            }
        } else if self.is_running() {
            let _ = kill_process(pid, signal);
        }
    }

    fn is_running(&mut self) -> bool {
        !matches!(self.process.try_wait(), Ok(Some(_)))
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if self.is_running() {
            self.send(Signal::KILL);
        }
        if let Some(watchdog) = &mut self.watchdog {
            // Both calls fail only if the process has already ended.
            let _ = watchdog.kill();
            let _ = watchdog.wait();
        }
    }
}

/// Starts to catch a signal.
pub(super) fn listen(kind: SignalKind) -> Result<unix::Signal, Failure> {
    unix::signal(kind)
        .map_err(|error| Failure::new(ExitCode::Io, format!("cannot watch for signals: {error}")))
}

/// Starts the watchdog in a process group of its own, and waits until a signal to that group cannot end it.
fn start_watchdog() -> io::Result<process::Child> {
    let mut watchdog = Command::new("/bin/sh")
        .args(["-c", WATCHDOG, "conclave-watchdog"])
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    if let Some(mut output) = watchdog.stdout.take() {
        io::copy(&mut output, &mut io::sink())?;
    }
    Ok(watchdog)
}
