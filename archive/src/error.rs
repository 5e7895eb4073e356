//! Why an archive cannot be written or read.

use conclave_config::ExitCode;
use conclave_config::archive::Location;
use conclave_ledger::snapshot_file::SnapshotError;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use std::fmt::Display;

/// A failure, in one sentence. It names objects by their paths within the archive, and never has a credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ArchiveError {
    cause: Cause,
    message: String,
    /// Which endpoint and whose keys were used. Only the operator is told, since a status goes to every client.
    settings: Option<String>,
}

/// The kind of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The credentials or the endpoint are missing or malformed, or the store cannot hold an archive.
    Settings,
    /// The store is down or too slow.
    Unreachable,
    /// The store refuses the credentials, or is read-only.
    Denied,
    /// The store has no space.
    Full,
    /// An object is in a storage class from which it has to be restored before it can be read.
    Cold,
    /// There is no archive at this place, as when a disk is not mounted.
    NoMarker,
    /// The archive is of another cluster, or of a later release.
    Foreign,
    /// An object is missing, cut, altered or forged.
    Damaged,
    /// The archive has other blocks than the ledger, an earlier check or a pin.
    Fork,
    /// The ledger or the archive does not have the blocks that are needed.
    Gap,
    /// The blocks are from before cluster version 3, and have no anchors.
    Unanchored,
    /// A file of this machine cannot be read or written.
    File,
    /// The replica's own ledger cannot be read.
    Ledger,
    /// The process is stopping.
    Stopped,
}

impl Cause {
    /// Its name in metrics and JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Settings => "settings",
            Self::Unreachable => "unreachable",
            Self::Denied => "denied",
            Self::Full => "full",
            Self::Cold => "cold",
            Self::NoMarker => "no_marker",
            Self::Foreign => "foreign",
            Self::Damaged => "damaged",
            Self::Fork => "fork",
            Self::Gap => "gap",
            Self::Unanchored => "unanchored",
            Self::File => "file",
            Self::Ledger => "ledger",
            Self::Stopped => "stopped",
        }
    }

    pub(crate) fn because(self, message: impl Into<String>) -> ArchiveError {
        ArchiveError { cause: self, message: message.into(), settings: None }
    }
}

impl ArchiveError {
    /// Its kind.
    #[must_use]
    pub fn cause(&self) -> Cause {
        self.cause
    }

    /// The whole sentence for the operator of the archive at this place.
    #[must_use]
    pub fn at(&self, location: &Location) -> String {
        let settings = self.settings.as_ref().map(|it| format!(" ({it})"));
        format!("{location}: {}{}", self.message, settings.unwrap_or_default())
    }

    pub(crate) fn with_settings(self, settings: Option<String>) -> Self {
        Self { settings, ..self }
    }

    /// The exit code of a command that ends with it.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self.cause {
            Cause::Settings | Cause::NoMarker | Cause::Foreign => ExitCode::InvalidInput,
            Cause::Unreachable => ExitCode::Unreachable,
            Cause::Denied | Cause::Full | Cause::Cold | Cause::File => ExitCode::Io,
            Cause::Stopped => ExitCode::Interrupted,
            Cause::Damaged | Cause::Fork | Cause::Gap | Cause::Unanchored | Cause::Ledger => {
                ExitCode::Error
            }
        }
    }

    pub(crate) fn damaged(object: &str, why: impl Display) -> Self {
        Cause::Damaged.because(format!("{object} is damaged or forged: {why}"))
    }

    pub(crate) fn missing(object: &str) -> Self {
        Cause::Damaged.because(format!("{object} is missing"))
    }

    pub(crate) fn other_history(object: &str, height: Sequence, source: &str) -> Self {
        Cause::Fork.because(format!(
            "{object} is of another history: its block {height} is not that of {source}"
        ))
    }

    /// The same failure, with the way on.
    pub(crate) fn advising(self, advice: impl Display) -> Self {
        Self { message: format!("{}; {advice}", self.message), ..self }
    }

    /// The failure of reading the snapshot with this name, which may be that of the store below it.
    #[must_use]
    pub fn of_snapshot(object: &str, error: SnapshotError) -> Self {
        let cause = match error {
            SnapshotError::Read(error) => {
                let other =
                    |error| Cause::Unreachable.because(format!("{object} cannot be read: {error}"));
                return error.downcast().unwrap_or_else(other);
            }
            SnapshotError::Newer(_) | SnapshotError::OtherCluster { .. } => Cause::Foreign,
            SnapshotError::NotSnapshot | SnapshotError::Cut(_) | SnapshotError::Invalid(_) => {
                Cause::Damaged
            }
            SnapshotError::Storage(_) => Cause::Full,
        };
        cause.because(format!("{object} {error}"))
    }
}

impl From<StorageError> for ArchiveError {
    fn from(error: StorageError) -> Self {
        Cause::Ledger.because(format!("{error}; run `conclave-node ledger verify`"))
    }
}
