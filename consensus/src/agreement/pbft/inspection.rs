//! Reads the journal of a stopped replica without starting an engine.

use super::Pbft;
use super::certificate::{CommitCertificate, PreparedCertificate, Statement};
use super::record::{self, Marker};
use super::recovery::{Journal, RecoverError};
use crate::agreement::engine::{Committed, JournalKey};
use crate::agreement::journaled::{Journaled, JournaledBatch, Standing};
use crate::common::message::{CheckpointCertificate, EpochEnd};
use crate::common::types::Sequence;

impl Pbft {
    /// The committed and the prepared batches that a journal holds above a height.
    ///
    /// # Errors
    /// [`RecoverError::Damaged`].
    pub fn journaled(
        journal: Vec<(JournalKey, Vec<u8>)>,
        height: Sequence,
    ) -> Result<Journaled, RecoverError> {
        let journal = Journal(journal.into_iter().collect());
        let has_all_votes = match journal.read::<Marker>(record::REJOIN)? {
            Some(marker) => marker.since.is_some(),
            None => journal.0.contains_key(&record::INITIAL),
        };
        let stable = journal.read::<CheckpointCertificate>(record::STABLE)?;
        let stable = stable.map(|stable| stable.checkpoint.height);
        let ended = journal.read::<EpochEnd>(record::EPOCH)?.map(|end| end.header.height);
        let mut batches = Vec::new();
        for sequence in journal.sequences().into_iter().filter(|sequence| *sequence > height) {
            let Some(batch) = journal.batch(sequence)? else { continue };
            let mut add = |key, statement: Statement, standing| {
                // A batch of a later view may have taken the place of the one that the certificate names.
                if statement.digest == batch.digest() {
                    let (epoch, proof) = (statement.epoch, journal.0[&key].clone());
                    let committed = Committed { sequence, epoch, batch: batch.clone(), proof };
                    batches.push(JournaledBatch { committed, standing });
                }
            };
            let (mark, prepared) = (record::mark(sequence), record::prepared(sequence));
            if let Some(CommitCertificate { statement, .. }) = journal.read(mark)? {
                add(mark, statement, Standing::Decided);
            }
            if let Some(PreparedCertificate { statement, .. }) = journal.read(prepared)? {
                add(prepared, statement, Standing::Accepted(statement.view));
            }
        }
        let decided_through = stable.max(ended).unwrap_or_default();
        Ok(Journaled { has_all_votes, decided_through, log_end: None, batches })
    }
}
