//! Reads a snapshot file with a progress bar, and says what is wrong with it.

use crate::commands::{CommandError, tell};
use conclave_config::ExitCode;
use conclave_config::home::members_file::MembersFile;
use conclave_config::home::node_config::NodeConfig;
use conclave_crypto::Digest;
use conclave_ledger::snapshot_file::{self, SnapshotError, SnapshotPart, Summary};
use conclave_ledger::storage::Storage;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::membership::Genesis;
use conclave_protocol::table::StorageError;
use indicatif::{ProgressBar, ProgressBarIter, ProgressFinish, ProgressStyle};
use std::fmt::Display;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::sync::Arc;

/// The size of one read or write. Bytes.
pub(super) const BUFFER_BYTES: usize = 1 << 20;

/// An open snapshot file.
pub(super) struct SnapshotFile<'a> {
    path: &'a Path,
    input: BufReader<ProgressBarIter<File>>,
}

impl<'a> SnapshotFile<'a> {
    /// Opens a file, a pipe, or standard input for `-`.
    pub(super) fn open(path: &'a Path) -> Result<Self, CommandError> {
        let file = super::open_input(path)
            .map_err(|error| fault(path.display(), SnapshotError::Read(error)))?;
        let bar = match file.metadata().map_or(0, |file| file.len()) {
            0 => progress_bar("{spinner} {decimal_bytes}, {decimal_bytes_per_sec}", 0),
            length => progress_bar(
                "{bar:40.cyan} {percent:>3} %  {decimal_bytes_per_sec}, {eta} to go",
                length,
            ),
        };
        Ok(Self { path, input: BufReader::with_capacity(BUFFER_BYTES, bar.wrap_read(file)) })
    }

    /// See [`snapshot_file::read`].
    pub(super) fn read(
        self,
        genesis: &Genesis,
        sink: &mut dyn FnMut(SnapshotPart<'_>) -> Result<(), StorageError>,
    ) -> Result<Summary, CommandError> {
        snapshot_file::read(self.input, genesis, None, &secret(), sink)
            .map_err(|error| fault(self.path.display(), error))
    }

    /// As [`Self::restore`], unless the snapshot contradicts the members file of this home.
    pub(super) fn restore_in_home(
        self,
        home: &Path,
        genesis: &Genesis,
        draft: &Arc<impl Storage>,
    ) -> Result<(Summary, LedgerTip), CommandError> {
        // Nothing in a snapshot says which replica saved it.
        if NodeConfig::load(home)?.independent {
            tell(
                "warning: this replica is independent only if it has saved this snapshot itself; a quorum can invent any other",
            );
        }
        let known = MembersFile::of_home(home, genesis)?.chain(genesis);
        let known =
            known.map_err(|error| CommandError::new(ExitCode::InvalidInput, error.to_string()))?;
        snapshot_file::restore(self.input, genesis, Some(known), &secret(), draft)
            .map_err(|error| fault(self.path.display(), error))
    }

    /// See [`snapshot_file::restore`](conclave_ledger::snapshot_file::restore).
    pub(super) fn restore(
        self,
        genesis: &Genesis,
        draft: &Arc<impl Storage>,
    ) -> Result<(Summary, LedgerTip), CommandError> {
        snapshot_file::restore(self.input, genesis, None, &secret(), draft)
            .map_err(|error| fault(self.path.display(), error))
    }
}

/// The key with which one reading compares a snapshot's rows with its trie.
pub(super) fn secret() -> Digest {
    Digest::from_bytes(rand::random())
}

/// A bar on stderr, if that is a terminal. It disappears when it is dropped.
pub(super) fn progress_bar(template: &str, length: u64) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the template is a constant");
    ProgressBar::new(length).with_style(style).with_finish(ProgressFinish::AndClear)
}

/// The sentence and the exit code for a fault of the snapshot that `subject` names.
pub(super) fn fault(subject: impl Display, error: SnapshotError) -> CommandError {
    let code = match &error {
        SnapshotError::Cut(_) | SnapshotError::Invalid(_) => ExitCode::Error,
        SnapshotError::NotSnapshot
        | SnapshotError::Newer(_)
        | SnapshotError::OtherCluster { .. } => ExitCode::InvalidInput,
        SnapshotError::Read(_) | SnapshotError::Storage(_) => ExitCode::Io,
    };
    CommandError::new(code, format!("{subject} {error}"))
}
