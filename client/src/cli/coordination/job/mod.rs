//! A job: the command that `lock`, `elect` or `watch` runs, with all the processes that it starts.
//!
//! A process group does not hold a job together, because `timeout`, `setsid` and shells with job control leave it. But
//! no process can leave the descendants of a subreaper (`PR_SET_CHILD_SUBREAPER`), which adopts the orphans among them.
//!
//! ```text
//! conclave ── watchdog ─┬─ command ── its children
//!                       └─ orphans
//! ```
//!
//! A [`Job`] finds these [`processes`], signals them and waits for them. The [`watchdog`] kills them if `conclave`
//! cannot, because it is dead or paused. Both are subreapers, so either one ends the job if the other is killed.
//!
//! Only Linux has subreapers and `/proc`. Elsewhere a job is its command's process group, and has a [`group_watchdog`].

mod backstop;
mod deadlines;
mod group_watchdog;
mod processes;
pub(crate) mod watchdog;

use conclave_system::signals::Interrupt;
use rustix::process::{Pid, Signal, WaitOptions, waitpid};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind};

use super::interrupts::Interrupts;
use crate::cli::common::uncaught;
use crate::cli::output::{Failure, note};
use backstop::Backstop;
use group_watchdog::GroupWatchdog;
use processes::Tree;
use watchdog::Watchdog;

/// The time between SIGTERM and SIGKILL. Replicas end a lease at least half a second after its holder has to give it
/// up, so the job is dead before the lock passes on.
const GRACE: Duration = Duration::from_millis(300);

/// The time between two checks whether the last process of an interrupted job has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running job. Dropping it kills all its processes, unlike [`Self::finish`].
pub(super) struct Job {
    program: PathBuf,
    /// The watchdog's process, or the command's if there is no watchdog.
    child: Pid,
    watchdog: Option<Watchdog>,
    group_watchdog: Option<GroupWatchdog>,
    backstop: Option<Backstop>,
    tree: Tree,
    /// Tells when any child of this process ends.
    exits: unix::Signal,
    is_reaped: bool,
    is_finished: bool,
}

/// How a job is started.
pub(super) struct Options {
    pub(super) input: Stdio,
    /// Whether the command stays in our process group. Only the foreground group can read from a terminal.
    pub(super) uses_terminal: bool,
    /// The first [deadline](Job::set_deadline), if the job has any.
    pub(super) deadline: Option<Duration>,
}

impl Job {
    /// Refuses a command that this system cannot supervise, which only Windows does.
    pub(super) fn check(_command: &[OsString]) -> Result<(), Failure> {
        Ok(())
    }

    /// Starts the program of `command`, with its arguments and environment.
    pub(super) fn start(command: Command, options: Options) -> Result<Self, Failure> {
        let exits = unix::signal(SignalKind::child()).map_err(uncaught)?;
        let program = PathBuf::from(command.get_program());
        // A process that starts before the watchdog is not part of the job.
        let backstop = Backstop::start();
        let has_watchdog = Watchdog::is_available();
        let group_watchdog = if has_watchdog { None } else { Watchdog::substitute() };
        let deadline = options.deadline.map(|deadline| deadline + GRACE);
        let (child, watchdog) = spawn(command, Options { deadline, ..options }, has_watchdog)
            .map_err(|error| Failure::file("run", &program, &error))?;
        group_watchdog.iter().for_each(|it| it.aim(child, deadline));
        let tree = if watchdog.is_some() { Tree::after(child) } else { Tree::Of(child) };
        let backstop = backstop.and_then(|it| it.aim(tree.running().first()?.id()));
        Ok(Self {
            program,
            child,
            watchdog,
            group_watchdog,
            backstop,
            tree,
            exits,
            is_reaped: false,
            is_finished: false,
        })
    }

    /// Waits for the end of the job, and returns the status of its command. Interrupts go to all its processes, which
    /// may take their time. Only a command that ends without any signal may leave processes behind, such as a server.
    ///
    /// `next_deadline` waits until the deadline has moved, and returns the new one.
    pub(super) async fn wait(
        &mut self,
        interrupts: &mut Interrupts,
        mut next_deadline: impl AsyncFnMut() -> Duration,
    ) -> Result<ExitStatus, Failure> {
        let mut ended = None;
        loop {
            tokio::select! {
                // A terminal interrupts the command too, whose end must not be taken for an ordinary one.
                biased;
                interrupt = interrupts.next() => self.forward(signal_of(interrupt)),
                deadline = next_deadline() => self.set_deadline(deadline),
                status = self.command_status(), if ended.is_none() => {
                    let status = status.map_err(|error| Failure::file("finish", &self.program, &error))?;
                    // Another process may get the command's id now. The group watchdog stays, because a group keeps its id in use.
                    self.backstop = None;
                    if interrupts.last().is_none() && status.signal().is_none() {
                        return Ok(status);
                    }
                    self.terminate_the_rest(interrupts.last().map(signal_of));
                    ended = Some(status);
                }
                () = tokio::time::sleep(POLL_INTERVAL), if ended.is_some() => {}
            }
            if let Some(status) = ended.filter(|_| self.has_ended()) {
                return Ok(status);
            }
        }
    }

    /// Leaves any processes alone that the command has left behind.
    pub(super) fn finish(mut self) {
        self.is_finished = true;
    }

    /// Asks all processes to end, and kills those that are left after [`GRACE`]. Returns the ids of any that survive,
    /// because they belong to another user or are stuck in the kernel.
    pub(super) async fn stop(mut self) -> Option<String> {
        let grace = tokio::time::sleep(GRACE);
        self.forward(Signal::TERM);
        let ended = async {
            while !self.has_ended() {
                self.exits.recv().await;
            }
        };
        tokio::select! {
            () = grace => {}
            () = ended => {}
        }
        let survivors = self.tree.kill();
        self.finish();
        (!survivors.is_empty()).then(|| processes::ids(&survivors))
    }

    /// Lets the watchdog kill the job [`GRACE`] after this time since the machine's boot.
    fn set_deadline(&self, deadline: Duration) {
        self.watchdog.iter().for_each(|it| it.deadlines.set(deadline + GRACE));
        self.group_watchdog.iter().for_each(|it| it.deadlines.set(deadline + GRACE));
    }

    /// Passes a signal on to all processes but those that got it from the terminal, as we did, or will get it from a
    /// nested `conclave`. Many programs give up their cleanup at a second signal.
    fn forward(&self, signal: Signal) {
        let mut all = self.tree.running();
        processes::remove_subtrees(&mut all, watchdog::NAME);
        if signal == Signal::INT {
            all.retain(|process| !process.shares_our_foreground());
        }
        processes::signal_groups(&all, signal);
        // A paused process acts on no signal.
        all.iter().filter(|it| it.is_paused()).for_each(|it| it.signal(Signal::CONT));
    }

    /// Sends SIGTERM to the processes that have outlived the command and have not been asked to end. A shell makes its
    /// background commands ignore SIGINT. The others may be cleaning up, which a second signal could cut short.
    fn terminate_the_rest(&self, interrupt: Option<Signal>) {
        let rest = self.tree.running();
        // Without `/proc`, nothing says which of them ignore SIGINT.
        match interrupt.filter(|it| *it != Signal::INT || processes::is_visible()) {
            None => self.forward(Signal::TERM),
            Some(signal) => {
                let unaware = rest.iter().filter(|it| it.ignores(signal));
                unaware.for_each(|it| it.signal(Signal::TERM));
            }
        }
        if !rest.is_empty() {
            note(&format!("waiting for the command's other processes: {}", processes::ids(&rest)));
        }
    }

    /// Waits for the end of the command itself. Cancel safe.
    async fn command_status(&mut self) -> io::Result<ExitStatus> {
        if let Some(watchdog) = &mut self.watchdog {
            return watchdog.report().await;
        }
        loop {
            if let Some(status) = self.reap(WaitOptions::NOHANG) {
                return Ok(status);
            }
            self.exits.recv().await;
        }
    }

    /// Whether no process is left. A list of processes can miss one that forks and exits meanwhile, but the watchdog
    /// ends only after its last child.
    fn has_ended(&mut self) -> bool {
        self.reap(WaitOptions::NOHANG);
        self.is_reaped && self.tree.running().is_empty()
    }

    /// Returns the status of our child once, when it has ended.
    fn reap(&mut self, options: WaitOptions) -> Option<ExitStatus> {
        if self.is_reaped {
            return None;
        }
        let (_, status) = waitpid(Some(self.child), options).ok()??;
        self.is_reaped = true;
        Some(ExitStatus::from_raw(status.as_raw()))
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if !self.is_finished {
            self.tree.kill();
        }
        (self.backstop, self.group_watchdog) = (None, None);
        if !self.is_reaped && rustix::process::kill_process(self.child, Signal::KILL).is_ok() {
            self.reap(WaitOptions::empty());
        }
        // We adopt what a command leaves behind, and a watch would collect their zombies.
        while self.watchdog.is_some()
            && matches!(rustix::process::wait(WaitOptions::NOHANG), Ok(Some(_)))
        {}
    }
}

fn signal_of(interrupt: Interrupt) -> Signal {
    match interrupt {
        Interrupt::Typed => Signal::INT,
        Interrupt::Terminate => Signal::TERM,
    }
}

fn spawn(
    mut command: Command,
    options: Options,
    has_watchdog: bool,
) -> io::Result<(Pid, Option<Watchdog>)> {
    let Options { input, uses_terminal, deadline } = options;
    if has_watchdog {
        let (child, watchdog) = Watchdog::start(&command, input, uses_terminal, deadline)?;
        return Ok((child, Some(watchdog)));
    }
    if !uses_terminal {
        command.process_group(0);
    }
    Ok((Pid::from_child(&command.stdin(input).spawn()?), None))
}
