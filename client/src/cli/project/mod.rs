//! `conclave application new`, `dev` and `build`, which need no existing cluster.

mod build;
mod cache;
mod dev;
mod host;
mod new;
mod toolchain;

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
    /// Runs a project on a throwaway cluster, and upgrades it whenever its source changes
    Dev(dev::Dev),
    /// Builds a project as a module, checks it, and writes NAME.wasm into the current directory
    Build {
        /// The project
        #[arg(default_value = ".", value_name = "DIR")]
        directory: PathBuf,
        /// Gives the module that release 0.7 or earlier built on this host, such as aarch64-unknown-linux-gnu
        #[arg(long, default_value = host::COMMON, hide_default_value = true, value_parser = host::parse, value_name = "HOST")]
        as_built_on: String,
    },
    /// Runs a module for `Sandbox::built`, which speaks to it on standard input and output
    #[command(hide = true)]
    Sandbox {
        /// The application's name
        name: String,
        /// Its version
        #[arg(value_name = "VERSION")]
        number: u32,
        /// The project to build, or the module's file
        path: PathBuf,
    },
}

impl Project {
    pub(super) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        match self.action {
            Action::New { name } => new::create(&name)?,
            Action::Dev(dev) => return common.serve(dev.run()),
            Action::Build { directory, as_built_on } => {
                build::build(&directory, &as_built_on, common.format(Format::Simple))?;
            }
            Action::Sandbox { name, number, path } => build::serve_sandbox(&name, number, &path)?,
        }
        Ok(ExitCode::Ok)
    }
}
