//! Runs the commands that the story's organizations would type.

use conclave_client::cli::for_demo::{run_blocking, run_node};
use conclave_client::cli::output::Failure;
use conclave_config::ExitCode;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

use super::story::{PATIENCE, Story, wrong};

/// The pause before a command is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl Story {
    /// Lets the owner of the first of these replicas propose a motion, and those of the others approve it.
    pub(super) async fn pass(&self, motion: &[&str], voters: &[usize]) -> Result<(), Failure> {
        let proposal = self.conclave(&[&["propose"], motion].concat(), &owner(voters[0])).await?;
        for id in &voters[1..] {
            self.conclave(&["approve", &proposal], &owner(*id)).await?;
        }
        Ok(())
    }

    /// Runs `conclave` with this home, and returns its output.
    pub(super) async fn conclave(&self, arguments: &[&str], home: &str) -> Result<String, Failure> {
        succeeded(self.run_conclave(arguments, home).await?)
    }

    /// Runs `conclave` for a write that the cluster must refuse, and returns the refusal.
    pub(super) async fn refused(&self, arguments: &[&str], home: &str) -> Result<String, Failure> {
        let output = self.run_conclave(arguments, home).await?;
        let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        if output.status.code() != Some(ExitCode::Refused as i32) {
            return Err(wrong(format!("a forbidden write was not refused: {said}")));
        }
        // The rest is an address and the word "error", as if the demonstration had failed.
        Ok(said.rsplit(": ").next().unwrap_or_default().to_owned())
    }

    /// `propose` and `approve` do not vote on a change of members while a voter is slow to reply, and a command that reads blocks
    /// gives up if none replies. Both are repeated. A write that times out is not, because it has used up the time.
    async fn run_conclave(&self, arguments: &[&str], home: &str) -> Result<Output, Failure> {
        let (home, timeout) = (self.path(home), format!("{}s", PATIENCE.as_secs()));
        let arguments = [arguments, &["--home", &home, "--timeout", &timeout]].concat();
        let began = Instant::now();
        loop {
            let output = run(&self.client_binary(), &arguments).await?;
            let codes = [ExitCode::Interrupted, ExitCode::Unreachable].map(|it| Some(it as i32));
            let is_too_early = codes.contains(&output.status.code());
            if !is_too_early || began.elapsed() > PATIENCE {
                return Ok(output);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) fn client_binary(&self) -> std::path::PathBuf {
        self.binary.with_file_name("conclave")
    }

    /// The path of a file beside the cluster's homes.
    pub(super) fn path(&self, name: &str) -> String {
        self.directory.join("cluster").join(name).to_string_lossy().into_owned()
    }
}

/// The home of a replica's owner.
pub(super) fn owner(id: usize) -> String {
    format!("node{id}/owner")
}

/// Runs a program on another thread, so that the page and the load go on meanwhile.
pub(super) async fn run(program: &Path, arguments: &[&str]) -> Result<Output, Failure> {
    let program = program.to_path_buf();
    let arguments: Vec<String> = arguments.iter().map(|&argument| argument.to_owned()).collect();
    run_blocking(move || run_node(&program, &Vec::from_iter(arguments.iter().map(String::as_str))))
        .await
}

pub(super) fn succeeded(output: Output) -> Result<String, Failure> {
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(wrong(text(&output.stderr).trim_start_matches("error: ").to_owned()))
    }
}
