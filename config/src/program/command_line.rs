//! Code that the command lines of both programs share: completions for shells, manual pages, and the treatment of
//! variables that are set to nothing.

use clap_complete::Shell;
use std::ffi::OsStr;
use std::io;
use std::path::PathBuf;

/// Arguments of `completions`.
#[derive(Clone, Debug, clap::Args)]
pub struct CompletionsArgs {
    /// The shell to print the script for
    #[arg(value_enum)]
    shell: Shell,
}

impl CompletionsArgs {
    /// The script with which the shell completes this command line.
    #[must_use]
    pub fn script(&self, mut command: clap::Command) -> Vec<u8> {
        let name = command.get_name().to_owned();
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, name, &mut script);
        script
    }
}

/// Arguments of `manual`.
#[derive(Clone, Debug, clap::Args)]
pub struct ManualArgs {
    /// The directory for the pages, such as /usr/local/share/man/man1
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

impl ManualArgs {
    /// Writes a page for the program and one for each of its commands.
    ///
    /// # Errors
    /// When the directory cannot be made or written.
    pub fn write(&self, command: clap::Command) -> io::Result<()> {
        std::fs::create_dir_all(&self.directory)?;
        clap_mangen::generate_to(command, &self.directory)
    }

    /// The directory for the pages.
    #[must_use]
    pub fn directory(&self) -> &std::path::Path {
        &self.directory
    }
}

/// Makes a command treat environment variables that are set to nothing as not set.
#[must_use]
pub fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |name: &OsStr| std::env::var_os(name).is_some_and(|value| value.is_empty());
    command.mut_subcommands(without_empty_variables).mut_args(|argument| match argument.get_env() {
        Some(name) if is_empty(name) => argument.env(None::<&'static str>),
        _ => argument,
    })
}

/// The parser of an option whose output has to be on a disk, such as a directory or a private key.
#[must_use]
pub fn on_disk() -> impl clap::builder::TypedValueParser<Value = PathBuf> {
    use clap::builder::{PathBufValueParser, TypedValueParser as _};
    PathBufValueParser::new().try_map(|path| {
        if path.as_os_str() == "-" {
            Err("this cannot go to standard output; give a path")
        } else {
            Ok(path)
        }
    })
}
