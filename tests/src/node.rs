//! One replica's process, its home and its log.

use crate::command::{self, CommandOutcome};
use crate::traitor::Attack;
use crate::{binaries, http, wait};
use conclave_client::cli::for_demo::{Process, as_replica};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// One replica.
#[derive(Debug)]
pub struct Node {
    /// Its directory: `node.toml`, key, `data/`.
    pub home: PathBuf,
    /// The address at which it serves `/status` and its other HTTP pages.
    pub http: SocketAddr,
    /// Its log file, which is kept when it starts again.
    pub log: PathBuf,
    /// Whether the cluster has removed it.
    pub is_removed: bool,
    /// The process. It stops when its standard input closes, which the test process holds open.
    process: Option<Process>,
}

impl Node {
    /// A replica that does not run yet.
    #[must_use]
    pub fn new(home: PathBuf, http: SocketAddr) -> Self {
        let log = home.with_extension("log");
        Self { home, http, log, is_removed: false, process: None }
    }

    /// Its data directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    /// Its data directory as its process sees it, which may be a disk that only this process has.
    ///
    /// # Panics
    /// If it does not run.
    #[must_use]
    pub fn mounted_data(&self) -> PathBuf {
        let process = self.process.as_ref().expect("it runs");
        format!("/proc/{}/root{}", process.id(), self.data().display()).into()
    }

    /// Whether it was started and has not been seen to end.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Starts it and does not wait for anything.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start(&mut self) {
        self.run(&binaries::conclave_node(), &[]);
    }

    /// Starts it as a traitor that attacks in this way.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start_as_traitor(&mut self, attack: Attack) {
        self.run(&binaries::conclave_traitor(), &["--attack", attack.name()]);
    }

    /// Starts it as a traitor that attacks in this way while the file is there.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start_as_sleeping_traitor(&mut self, attack: Attack, signal: &Path) {
        let signal = signal.to_string_lossy();
        let arguments = ["--attack", attack.name(), "--signal", &signal];
        self.run(&binaries::conclave_traitor(), &arguments);
    }

    /// Starts it with another place for its log.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start_with_log(&mut self, log: impl Into<Stdio>) {
        self.spawn(Command::new(binaries::conclave_node()), &[], Some(log.into()));
    }

    /// Starts it from a shell that ran these commands before: limits, signals and variables are inherited.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start_from_shell(&mut self, commands: &str) {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("{commands}; exec \"$0\" \"$@\""));
        shell.arg(binaries::conclave_node());
        self.spawn(shell, &[], None);
    }

    /// Starts it with another program than `conclave-node`, such as one with applications.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start_program(&mut self, program: Command) {
        self.spawn(program, &[], None);
    }

    /// As [`Self::start_program`], with further options of `start`.
    ///
    /// # Panics
    /// If it runs already or cannot be started.
    pub fn start_program_with(&mut self, program: Command, options: &[&str]) {
        self.spawn(program, options, None);
    }

    fn run(&mut self, program: &Path, more: &[&str]) {
        self.spawn(Command::new(program), more, None);
    }

    fn spawn(&mut self, mut program: Command, more: &[&str], other_log: Option<Stdio>) {
        assert!(self.process.is_none(), "{} runs already", self.home.display());
        as_replica(&mut program, &self.home, &self.log).expect("a log file");
        if let Some(log) = other_log {
            program.stderr(log);
        }
        self.process = Some(Process::start(program.args(more)).expect("the replica starts"));
    }

    /// Sends SIGKILL, which is like a power failure that loses nothing of the system's disk cache. Waits until the
    /// process is gone.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGKILL without waiting; [`Self::kill`] then waits.
    pub fn strike(&mut self) {
        if let Some(process) = &mut self.process {
            process.strike();
        }
    }

    /// Returns the exit status of a process that ended by itself.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.ended()
    }

    /// Sends SIGTERM and waits for the process, which must end without an error.
    ///
    /// # Panics
    /// If it does not run, does not end, or ends with an error.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        let status = self.wait_for_exit();
        assert!(status.success(), "{} ended on SIGTERM with {status}", self.home.display());
    }

    /// Sends SIGSTOP: the process neither runs nor ends, and its sockets stay. Waits until every thread stands still:
    /// until one of them takes the signal, the others go on voting.
    ///
    /// # Panics
    /// If it does not run or does not stop.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let process = self.process.as_ref().expect("it runs").id();
        wait::until(&format!("{} to stand still", self.home.display()), || {
            match running_thread(process) {
                Ok(None) => Ok(()),
                Ok(Some(state)) => Err(format!("a thread is in state {state}")),
                Err(error) => Err(format!("/proc/{process}/task: {error}")),
            }
        });
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Waits for the process to end by itself.
    ///
    /// # Panics
    /// If it does not run or does not end.
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let mut process = self.process.take().expect("it runs");
        wait::until(&format!("{} to end", self.home.display()), || {
            process.ended().ok_or_else(|| "still running".to_owned())
        })
    }

    /// Sends it a signal, and does not wait.
    ///
    /// # Panics
    /// If it does not run.
    pub fn signal(&self, signal: Signal) {
        let process = self.process.as_ref().expect("it runs");
        let id = process.id().try_into().ok().and_then(Pid::from_raw);
        kill_process(id.expect("the id of a process"), signal).expect("our own child");
    }

    /// The status that it reports about itself.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn status(&self) -> Result<Value, String> {
        let (code, body) = http::get(self.http, "/status")?;
        if code != 200 {
            return Err(format!("/status of {} answers {code}: {body}", self.home.display()));
        }
        serde_json::from_str(&body).map_err(|error| format!("/status is no JSON: {error}: {body}"))
    }

    /// A number in its status.
    ///
    /// # Errors
    /// When it does not answer or has no such field.
    pub fn status_number(&self, field: &str) -> Result<u64, String> {
        let status = self.status()?;
        status[field].as_u64().ok_or_else(|| format!("no number {field} in {status}"))
    }

    /// Whether it votes and has caught up, or why not.
    ///
    /// # Errors
    /// If it is not ready; says why.
    pub fn ready(&self) -> Result<(), String> {
        match http::get(self.http, "/readyz")? {
            (200, _) => Ok(()),
            (code, body) => Err(format!("/readyz answers {code}: {}", body.trim())),
        }
    }

    /// The sum of a metric over its labels.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn metric(&self, name: &str) -> Result<f64, String> {
        let (_, body) = http::get(self.http, "/metrics")?;
        let of_this_name =
            |line: &&str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' ']));
        let values = body
            .lines()
            .filter(of_this_name)
            .filter_map(|line| line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok()));
        Ok(values.sum())
    }

    /// A subcommand of `conclave-node ledger` on this home; the replica must not run.
    ///
    /// # Panics
    /// If it runs.
    #[track_caller]
    pub fn ledger(&self, subcommand: &str, arguments: &[&str]) -> CommandOutcome {
        self.ledger_within(wait::DEADLINE, subcommand, arguments)
    }

    /// As [`Self::ledger`], for a ledger that may take longer.
    ///
    /// # Panics
    /// If it runs.
    #[track_caller]
    pub(crate) fn ledger_within(
        &self,
        limit: Duration,
        subcommand: &str,
        arguments: &[&str],
    ) -> CommandOutcome {
        assert!(self.process.is_none(), "{} runs, and `ledger` is offline", self.home.display());
        let home = self.home.to_string_lossy();
        let mut words = vec!["ledger", subcommand, "--home", &home];
        words.extend(arguments);
        command::run_with_input(&binaries::conclave_node(), words, "", limit)
    }

    /// All that it logged.
    #[must_use]
    pub fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Prints the last lines of its log on standard error.
    pub(crate) fn print_log_tail(&self, count: usize) {
        let log = self.log_text();
        let lines: Vec<_> = log.lines().collect();
        let tail = &lines[lines.len().saturating_sub(count)..];
        eprintln!("==== end of {}\n{}", self.log.display(), tail.join("\n"));
    }

    /// Removes everything on its disk but the key and the configuration.
    ///
    /// # Panics
    /// If it runs or the disk refuses.
    pub fn wipe(&self) {
        assert!(self.process.is_none(), "{} runs", self.home.display());
        let data = self.data();
        fs::remove_dir_all(&data).unwrap_or_else(|e| panic!("{}: {e}", data.display()));
        fs::create_dir(&data).unwrap_or_else(|e| panic!("{}: {e}", data.display()));
    }

    /// Copies its data directory to `to`, as a backup does; the replica must not run.
    ///
    /// # Panics
    /// If it runs or the disk refuses.
    pub fn save(&self, to: &Path) {
        assert!(self.process.is_none(), "{} runs", self.home.display());
        copy_tree(&self.data(), to);
    }

    /// Puts a saved data directory in place of the present one.
    ///
    /// # Panics
    /// If it runs or the disk refuses.
    pub fn restore(&self, from: &Path) {
        self.wipe();
        self.restore_onto(from);
    }

    /// Copies a saved data directory to where there is none, or into an empty one.
    ///
    /// # Panics
    /// If it runs or the disk refuses.
    pub(crate) fn restore_onto(&self, from: &Path) {
        assert!(self.process.is_none(), "{} runs", self.home.display());
        copy_tree(from, &self.data());
    }
}

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap_or_else(|e| panic!("{}: {e}", to.display()));
    let entries = fs::read_dir(from).unwrap_or_else(|e| panic!("{}: {e}", from.display()));
    for entry in entries {
        let entry = entry.expect("a readable directory");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a kind").is_dir() {
            copy_tree(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), &target).unwrap_or_else(|e| panic!("{}: {e}", target.display()));
        }
    }
}

/// The state (`proc_pid_stat(5)`, field 3) of a thread of the process that is not stopped.
fn running_thread(process: u32) -> io::Result<Option<String>> {
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        let stat = fs::read_to_string(thread?.path().join("stat"))?;
        // The thread's name before the state is in parentheses and may have any characters.
        let state = stat.rsplit(") ").next().and_then(|rest| rest.split(' ').next()).unwrap_or("");
        if state != "T" {
            return Ok(Some(state.to_owned()));
        }
    }
    Ok(None)
}
