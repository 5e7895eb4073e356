//! The release of Rust that builds a project. Another one would give other bytes, so a new project names its own.
//!
//! It does so in its manifest. With a `rust-toolchain.toml`, rustup would download a second copy of an installed `stable`, and
//! without rustup nothing would be pinned.

use conclave_config::ExitCode;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cli::output::Failure;

pub(super) const TARGET: &str = "wasm32-unknown-unknown";

/// Runs cargo and rustc for one project.
pub(super) struct Toolchain<'a> {
    project: &'a Path,
    /// The name under which rustup has the project's release, if that is not the default one.
    chosen: Option<String>,
}

impl<'a> Toolchain<'a> {
    /// The one that is the default in this directory.
    pub(super) fn default_in(project: &'a Path) -> Self {
        Self { project, chosen: None }
    }

    /// The one that the project's manifest names, if it names any.
    pub(super) fn of(project: &'a Path) -> Result<Self, Failure> {
        let default = Self::default_in(project);
        let pinned = default.metadata(&["--no-deps"])?["metadata"]["conclave"]["rust"]
            .as_str()
            .map(str::to_owned);
        let present = default.release()?;
        let Some(pinned) = pinned.filter(|it| *it != present) else { return Ok(default) };
        // rustup would also take a path, and run the programs there.
        let is_release = pinned.bytes().all(|it| it.is_ascii_digit() || it == b'.');
        let chosen = Self { project, chosen: Some(pinned.clone()) };
        if is_release && chosen.release().is_ok_and(|it| it == pinned) {
            return Ok(chosen);
        }
        Err(Failure::new(
            ExitCode::Error,
            format!(
                "the project's Cargo.toml names Rust {pinned}, and {present} would give another module; run: rustup toolchain \
             install {pinned} --target {TARGET}"
            ),
        ))
    }

    /// The compiler's release, such as `1.95.0`.
    pub(super) fn release(&self) -> Result<String, Failure> {
        let version = output(self.tool("rustc").arg("--version").stderr(Stdio::null()))?;
        Ok(version.split(' ').nth(1).unwrap_or_default().to_owned())
    }

    pub(super) fn metadata(&self, options: &[&str]) -> Result<serde_json::Value, Failure> {
        let json =
            output(self.tool("cargo").args(["metadata", "--format-version=1"]).args(options))?;
        Ok(serde_json::from_str(&json).unwrap_or_default())
    }

    pub(super) fn tool(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        command.current_dir(self.project).stdin(Stdio::null()).stderr(Stdio::inherit());
        command.envs(self.chosen.iter().map(|it| ("RUSTUP_TOOLCHAIN", it)));
        command
    }
}

pub(super) fn output(command: &mut Command) -> Result<String, Failure> {
    let name = command.get_program().display().to_string();
    let message = match command.output() {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        Ok(_) => format!("{name} failed, so no module was written"),
        Err(error) => format!("cannot run {name}: {error}; install Rust from https://rustup.rs"),
    };
    Err(Failure::new(ExitCode::Error, message))
}
