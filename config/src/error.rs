//! The errors of files, options and places on the disk.

use crate::program::exit_code::ExitCode;
use conclave_crypto::{KeyError, SigningError};
use std::io;
use std::path::{Path, PathBuf};

/// Why a configuration cannot be used, and what to do about it.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}; check the path and that this user may read it", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A file or directory cannot be written.
    #[error("cannot write {}: {source}; check that its directory exists and is writable", path.display())]
    Write {
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The content of a file is invalid.
    #[error("{}: {message}", place(path, *line))]
    Invalid {
        /// The file.
        path: PathBuf,
        /// The line, from 1, where the mistake has one.
        line: Option<usize>,
        /// What was found, what was expected, what to do.
        message: String,
    },
    /// An option of a command is invalid.
    #[error("{0}")]
    Option(String),
    /// The place is taken, and nothing there is ever overwritten.
    #[error("{} {what}; {advice}", path.display())]
    Exists {
        /// The file or directory.
        path: PathBuf,
        /// Words that say what is there, such as `is not empty`.
        what: &'static str,
        /// Advice to the user.
        advice: &'static str,
    },
    /// A key file or a key.
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl From<SigningError> for ConfigError {
    fn from(error: SigningError) -> Self {
        Self::Key(error.into())
    }
}

impl ConfigError {
    /// The exit code of a process that ends with this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Read { .. } | Self::Write { .. } => ExitCode::Io,
            Self::Key(error) => key_exit_code(error),
            Self::Invalid { .. } | Self::Option(_) | Self::Exists { .. } => ExitCode::InvalidInput,
        }
    }
}

/// The exit code of a process that cannot use a key. A disk that fails has another code than a file that holds no key.
#[must_use]
pub fn key_exit_code(error: &KeyError) -> ExitCode {
    match error {
        KeyError::Read { .. } | KeyError::Write { .. } | KeyError::Signing(_) => ExitCode::Io,
        KeyError::NotOnCurve(_)
        | KeyError::NonCanonical(_)
        | KeyError::Weak(_)
        | KeyError::Permissions { .. }
        | KeyError::Malformed { .. }
        | KeyError::Exists { .. } => ExitCode::InvalidInput,
    }
}

fn place(path: &Path, line: Option<usize>) -> String {
    match line {
        Some(line) => format!("{}:{line}", path.display()),
        None => path.display().to_string(),
    }
}
