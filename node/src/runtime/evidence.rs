//! Writes a file for each proof of misbehaviour that the [`EvidenceKeeper`] accepts, and reads these files at a start.

use super::NodeState;
use crate::storage::RocksStorage;
use conclave_config::files::{sync_parent, write_whole};
use conclave_consensus::host::{EvidenceKeeper, ExaminedEvidence, NewFault};
use conclave_protocol::evidence::{Accusation, EVIDENCE_BYTES_MAX, Evidence, EvidenceFile};
use conclave_protocol::membership::Genesis;
use conclave_protocol::table::StorageError;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The end of the name of a file that the operator has marked as explained.
pub(crate) const EXPLAINED: &str = ".explained";

/// The most files that are read when a replica starts.
const FILES_MAX: usize = 1000;

/// The files of the proofs, for people.
pub(crate) struct EvidenceFiles {
    /// The directory of the files; made with the first of them.
    pub directory: PathBuf,
    pub keeper: EvidenceKeeper<RocksStorage>,
    /// Shows people what is kept.
    pub shared: Arc<NodeState>,
}

impl EvidenceFiles {
    /// Keeps a proof, if it is one and its fault is new.
    pub(crate) fn keep(&mut self, evidence: Evidence) -> Result<(), StorageError> {
        let culprit = evidence.culprit;
        match self.keeper.examine(evidence, &self.shared.accusations())? {
            ExaminedEvidence::New(fault) => self.write(fault)?,
            ExaminedEvidence::Ignored => {}
            ExaminedEvidence::TooLarge(bytes) => {
                tracing::warn!(%culprit, bytes, "a proof of misbehaviour is too large to be kept");
            }
            ExaminedEvidence::Unproven(error) => {
                tracing::error!(%culprit, %error, "a proof of misbehaviour does not verify; this is a bug in this replica");
            }
        }
        if let Some(error) = self.keeper.damage() {
            tracing::error!(%error, "a stored end of an epoch does not verify; run `conclave-node ledger verify`");
        }
        Ok(())
    }

    fn write(&self, fault: NewFault) -> Result<(), StorageError> {
        let path = self.directory.join(fault.accusation.file_name());
        let created =
            std::fs::create_dir_all(&self.directory).and_then(|()| sync_parent(&self.directory));
        if let Err(error) = created.and_then(|()| write_whole(&path, &fault.file)) {
            // The row holds the proof too; the file is for people.
            tracing::error!(file = %path.display(), %error, "could not write the evidence file");
        }
        let accusation = self.keeper.keep(fault)?;
        tracing::warn!(
            culprit = %accusation.culprit,
            organization = self.shared.members.organization(accusation.culprit),
            statement = %self.shared.protocol.statement(&accusation),
            verdict = %accusation.verdict(),
            file = %path.display(),
            "a replica signed what no correct replica signs"
        );
        self.shared.accuse(accusation);
        Ok(())
    }
}

/// The directory of the proofs below a node's data directory.
pub(crate) fn directory(data: &Path) -> PathBuf {
    data.join("evidence")
}

/// Adds the accusations that only files prove. The ledger has all others, but not those from before it was fetched again.
pub(crate) fn add_from_files(data: &Path, genesis: &Genesis, accusations: &mut Vec<Accusation>) {
    let directory = directory(data);
    let entries = match std::fs::read_dir(&directory) {
        Ok(entries) => entries,
        // The directory is made with the first proof.
        Err(error) if error.kind() == ErrorKind::NotFound => return,
        Err(error) => {
            tracing::warn!(directory = %directory.display(), %error, "the evidence files cannot be read");
            return;
        }
    };
    let known: BTreeSet<_> = accusations.iter().map(Accusation::file_name).collect();
    let is_new = |path: &PathBuf| {
        path.extension().is_some_and(|extension| extension == "evidence")
            && path.file_name().is_some_and(|name| !known.contains(&*name.to_string_lossy()))
            && path.is_file()
    };
    let paths = entries.flatten().map(|entry| entry.path());
    for path in paths.filter(is_new).take(FILES_MAX) {
        match proven(&path, genesis) {
            Ok(accusation) if accusations.contains(&accusation) => {}
            Ok(accusation) => accusations.push(accusation),
            Err(reason) => {
                tracing::warn!(file = %path.display(), reason, "an evidence file proves nothing");
            }
        }
    }
}

/// Returns what an evidence file proves, or why it proves nothing.
fn proven(path: &Path, genesis: &Genesis) -> Result<Accusation, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(EVIDENCE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| error.to_string())?;
    EvidenceFile::from_bytes(&bytes)
        .and_then(|file| file.verify(genesis))
        .map(|proven| proven.accusation)
        .map_err(|error| error.to_string())
}

/// Whether the operator marked an accusation as explained, by adding `.explained` to the name of its file.
pub(crate) fn is_explained(data: &Path, accusation: &Accusation) -> bool {
    directory(data).join(accusation.file_name() + EXPLAINED).exists()
}
