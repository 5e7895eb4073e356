//! A child process that does not outlive its owner.

use std::fs::OpenOptions;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use crate::cli::output::Failure;

/// The beginnings of the variables that only tune a process, and so apply to a throwaway cluster too.
const TUNING: [&str; 5] = [
    "CONCLAVE_LOG",
    "CONCLAVE_NODE_LOG_",
    "CONCLAVE_NODE_MEMORY_",
    "CONCLAVE_NODE_KEEP_",
    "CONCLAVE_NODE_SNAPSHOT_",
];

/// A running program. Dropping it kills the process, and waits until that is gone.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program. Its standard input stays open as long as this process lives, so a program with
    /// `--stop-on-eof` ends even if this process is killed.
    pub fn start(command: &mut Command) -> Result<Self, Failure> {
        let child = command.stdin(Stdio::piped()).spawn();
        child
            .map(Self)
            .map_err(|error| Failure::file("run", command.get_program().as_ref(), &error))
    }

    /// The system's number for the process.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// The exit status, if the process has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    /// Sends SIGKILL, and does not wait.
    pub fn strike(&mut self) {
        // This fails only if the process has already ended.
        let _ = self.0.kill();
    }

    pub(super) fn close_stdin(&mut self) {
        drop(self.0.stdin.take());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.strike();
        // This fails only if the process is already gone.
        let _ = self.0.wait();
    }
}

/// A command that does not inherit the variables that may name the home, the data or the addresses of a real replica.
pub(in crate::cli) fn isolated(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CONCLAVE_") && !TUNING.iter().any(|it| text.starts_with(it)) {
            command.env_remove(&name);
        }
    }
    command
}

/// Lets a command append its standard output and error to a file.
pub fn log_to(command: &mut Command, log: &Path) -> Result<(), Failure> {
    let open = || {
        let file = OpenOptions::new().create(true).append(true).open(log);
        file.map_err(|error| Failure::file("write", log, &error))
    };
    command.stdout(open()?).stderr(open()?);
    Ok(())
}
