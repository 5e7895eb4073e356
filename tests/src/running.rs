//! A program that runs beside a test.

use crate::wait;
use conclave_client::cli::for_demo::Process;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

/// A program that runs until it is dropped, with its standard output in a file.
#[derive(Debug)]
pub struct Running {
    process: Process,
    output: PathBuf,
}

impl Running {
    /// Starts a program, whose standard input stays open.
    #[must_use]
    pub fn start(command: &mut Command, output: PathBuf) -> Self {
        let file = File::create(&output).expect("our own directory");
        let process = Process::start(command.stdout(file)).expect("the program starts");
        Self { process, output }
    }

    /// The id of its process.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// All that it has printed so far.
    #[must_use]
    pub fn output(&self) -> String {
        fs::read_to_string(&self.output).expect("our own file")
    }

    /// Waits until the program has printed `text`, and returns all of its output.
    pub fn prints(&self, text: &str) -> String {
        wait::until(&format!("the output {text:?}"), || {
            let output = self.output();
            if output.contains(text) { Ok(output) } else { Err(output) }
        })
    }

    /// Waits until one of its threads is blocked on a full pipe.
    pub fn blocks_on_pipe(&self) {
        wait::until("a write to a full pipe", || {
            let threads = fs::read_dir(format!("/proc/{}/task", self.process.id()));
            let threads = threads.expect("our own child").flatten();
            let waits: String =
                threads.flat_map(|it| fs::read_to_string(it.path().join("wchan"))).collect();
            if waits.contains("pipe_write") { Ok(()) } else { Err(waits) }
        });
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        let id = self.process.id().try_into().ok().and_then(Pid::from_raw);
        kill_process(id.expect("the id of a process"), signal).expect("our own child");
    }

    /// Waits for its end, and returns its exit code; `None` if a signal ended it.
    pub fn ends(&mut self) -> Option<i32> {
        let status =
            wait::until("the program to end", || self.process.ended().ok_or_else(String::new));
        status.code()
    }
}
