//! Runs the commands that a page of the manual shows.

use crate::binaries;
use crate::command::{self, CommandOutcome};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// The time for one block of commands, on a machine that is busy with other tests.
const BLOCK_TIME: Duration = Duration::from_secs(180);

/// A directory and variables with which scripts run, and find the programs on their `PATH`.
pub struct Shell {
    directory: PathBuf,
    variables: String,
}

/// A node that a page leaves running.
pub struct RunningNode(Child);

impl Shell {
    /// `variables` are assignments, as in `ID=1 HOST=127.0.0.1`.
    pub fn new(directory: PathBuf, variables: &str) -> Self {
        Self { directory, variables: variables.to_owned() }
    }

    /// The path of a file in its directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Runs a script, all of whose commands must succeed.
    #[track_caller]
    pub fn run(&self, script: &str) -> CommandOutcome {
        self.attempt(script).succeeds()
    }

    /// Runs a script that may fail.
    #[track_caller]
    pub fn attempt(&self, script: &str) -> CommandOutcome {
        self.attempt_within(BLOCK_TIME, script)
    }

    /// As [`Self::attempt`], with a deadline of its own.
    #[track_caller]
    pub(crate) fn attempt_within(&self, limit: Duration, script: &str) -> CommandOutcome {
        command::run_with_input(Path::new("sh"), self.arguments(script), "", limit)
    }

    /// Starts a node so that it ends with this process, however that ends.
    pub fn start(&self, line: &str) -> RunningNode {
        let script = format!("exec {} --stop-on-eof >node.log 2>&1", line.trim_end());
        let shell = Command::new("sh").args(self.arguments(&script)).stdin(Stdio::piped()).spawn();
        RunningNode(shell.expect("a shell"))
    }

    /// Starts a command that runs until it is interrupted, with its output in a file.
    pub fn spawn(&self, line: &str, output: PathBuf) -> crate::Running {
        let arguments = self.arguments(&format!("exec {line}"));
        crate::Running::start(Command::new("sh").args(arguments), output)
    }

    fn arguments(&self, script: &str) -> Vec<String> {
        let programs = binaries::conclave().with_file_name("");
        // Other tests keep the machine busy, except in `tests/distance/run`.
        let timeout =
            r#"[ -n "${CONCLAVE_TESTS_DEFAULT_TIMEOUTS:-}" ] || export CONCLAVE_TIMEOUT=60s"#;
        let setup = format!(
            "cd \"$1\"; export XDG_STATE_HOME=$1/.state; PATH=$2:$PATH {}; {timeout}",
            self.variables
        );
        let mut arguments = vec!["-euc".to_owned(), format!("{setup}\n{script}"), "sh".to_owned()];
        arguments.extend([&self.directory, &programs].map(|path| path.display().to_string()));
        arguments
    }
}

impl RunningNode {
    /// Stops the node cleanly, by closing its standard input.
    pub fn stop(&mut self) {
        assert!(self.0.wait().expect("our own child").success());
    }

    /// The exit status, if the node has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().expect("our own child")
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The language and the text of each fenced block.
pub fn blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let blocks = text.split("```").skip(1).step_by(2);
    blocks.map(|block| block.split_once('\n').expect("a block has lines"))
}

/// Whether a text is what the page shows, where `…` stands for anything.
pub fn matches(shown: &str, text: &str) -> bool {
    let Some((start, rest)) = shown.split_once('…') else { return shown == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    text.char_indices().any(|(at, _)| matches(rest, &text[at..]))
}
