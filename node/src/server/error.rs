//! Errors of a node's start, run and stop, and their exit codes.

use crate::commands::open_exit_code;
use crate::journal::JournalError;
use crate::storage::{OpenError, StorageCause};
use crate::transport::TransportError;
use conclave_config::{ConfigError, ExitCode};
use conclave_ledger::executor::OpenError as LedgerError;
use conclave_protocol::table::StorageError;

/// An error that ended a node or kept it from starting.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A file of the home cannot be read or is invalid.
    #[error(transparent)]
    Home(#[from] ConfigError),
    /// A database cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The journal cannot be used, for another reason than its loss.
    #[error(transparent)]
    Journal(JournalError),
    /// The ledger is not this cluster's, is of a newer format, or cannot be read.
    #[error("{0}{advice}", advice = after(.0))]
    Ledger(#[from] LedgerError),
    /// The engine cannot recover from the journal and the ledger.
    #[error("{0}")]
    Recover(String),
    /// The ledger is a copy of another replica's, and does not fit this replica's journal.
    #[error(
        "{0}; but data/ledger is a copy of another replica's, and the journal may be good: move data/ledger away, leave \
         data/journal in place, and start again"
    )]
    Copied(String),
    /// The journal is lost or cannot be trusted, and the protocol has no way to let this replica vote again.
    #[error(
        "{0}; this replica may have forgotten votes and writes that it acknowledged, so it does not start and leaves its \
         files as they are: see whether its disk is mounted, and never give it an empty journal; a new replica \
         can take its place (`conclave propose add-replica --help`); if the other replicas are not a majority, see \
         `conclave-node repair adopt --help`, or if no journal is left, `conclave-node recover --help`"
    )]
    Forgotten(String),
    /// The storage failed.
    #[error("{0}; {advice}, then start again", advice = advice(&.0.reason))]
    Storage(#[from] StorageError),
    /// The sockets cannot be bound.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// HTTP cannot be served.
    #[error("cannot serve HTTP on {address}: {source}; choose another http_address in node.toml")]
    Http {
        /// The address from the configuration.
        address: std::net::SocketAddr,
        /// The system's reason.
        source: std::io::Error,
    },
    /// The system gives no thread, file or randomness.
    #[error("the system refuses: {0}")]
    System(#[from] std::io::Error),
    /// The disk failed while the node ran.
    #[error("the storage failed while running: {0}; {advice}, then start again", advice = advice(.0))]
    DiskFailed(String),
    /// The thread of this name panicked.
    #[error(
        "the {0} thread panicked, which is a bug in this program: report it with the log, and start the replica again"
    )]
    Panicked(String),
    /// The engine cannot go on.
    #[error("this replica has stopped: {0}")]
    Halted(String),
}

/// Returns advice for a failure of the storage, of which only the text is known.
fn advice(reason: &str) -> &'static str {
    let cause = StorageCause::quoted_in(reason);
    if let Some(advice) = cause.remedy() {
        advice
    } else if cause == StorageCause::Damage {
        "check the disk, and if it is the ledger that is damaged, move data/ledger away and leave data/journal in place \
         (`conclave-node repair set-ledger-aside`)"
    } else {
        "check the disk"
    }
}

/// Returns advice for a ledger that was opened and cannot be read. The other errors contain theirs.
fn after(error: &LedgerError) -> String {
    match error {
        LedgerError::Storage(error) => format!("; {}, then start again", advice(&error.reason)),
        LedgerError::OtherCluster { .. } | LedgerError::NewerFormat { .. } => String::new(),
    }
}

impl NodeError {
    /// The exit code of the process.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            NodeError::Home(error) => error.exit_code(),
            NodeError::Open(error) => open_exit_code(error),
            NodeError::Journal(JournalError::Open(error)) => open_exit_code(error),
            NodeError::Ledger(LedgerError::Storage(_)) => ExitCode::Io,
            NodeError::Ledger(_)
            | NodeError::Recover(_)
            | NodeError::Copied(_)
            | NodeError::Forgotten(_) => ExitCode::InvalidInput,
            NodeError::Halted(_) => ExitCode::Interrupted,
            NodeError::Panicked(_) => ExitCode::Error,
            NodeError::Journal(_)
            | NodeError::Storage(_)
            | NodeError::Transport(_)
            | NodeError::Http { .. }
            | NodeError::System(_)
            | NodeError::DiskFailed(_) => ExitCode::Io,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_not_reported_as_a_disk_failure() {
        let error = NodeError::Panicked("replica".to_owned());
        let words = error.to_string();
        assert!(words.contains("report it with the log") && !words.contains("disk"), "{words}");
        assert_eq!(error.exit_code(), ExitCode::Error);
    }

    #[test]
    fn the_error_for_a_full_disk_says_how_to_check_free_bytes_and_inodes() {
        let reason = "IO error: No space left on device".to_owned();
        let (kind, path) = ("journal", "data/journal".into());
        let at_start = NodeError::from(OpenError::Io { kind, path, reason: reason.clone() });
        for error in [at_start, NodeError::DiskFailed(reason)] {
            assert!(error.to_string().contains("disk space (df -h) and inodes (df -i)"), "{error}");
        }
    }
}
