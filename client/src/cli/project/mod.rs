//! `conclave application new` and `build`, which need no cluster.

mod build;
mod new;

use clap::{Args, Subcommand};
use conclave_config::ExitCode;
use std::path::PathBuf;

use super::common::Common;
use super::output::{Failure, Format};

/// Arguments of `application`.
#[derive(Debug, Args)]
pub(super) struct Project {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Makes a Rust project with a small application and its test
    New {
        /// The name of the application, and of its new directory
        name: String,
    },
    /// Builds a project as a module, checks it, and writes NAME.wasm into the current directory
    Build {
        /// The project
        #[arg(default_value = ".", value_name = "DIR")]
        directory: PathBuf,
    },
}

impl Project {
    pub(super) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        match self.action {
            Action::New { name } => new::create(&name)?,
            Action::Build { directory } => build::build(&directory, common.format(Format::Simple))?,
        }
        Ok(ExitCode::Ok)
    }
}
