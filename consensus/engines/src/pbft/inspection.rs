//! Reads the journal of a stopped replica without starting an engine.

use super::{Pbft, record};
use crate::byzantine::{Journal, RecoverError};
use crate::engine::JournalKey;
use crate::journaled::{BatchStanding, Journaled, JournaledBatch};
use conclave_protocol::decision::Committed;
use conclave_protocol::statements::certificate::{CommitCertificate, Statement};
use conclave_protocol::statements::prepared::PreparedCertificate;
use conclave_protocol::types::Sequence;

impl Pbft {
    /// The committed and the prepared batches that a journal holds above a height.
    ///
    /// # Errors
    /// [`RecoverError::Damaged`].
    pub fn journaled(
        journal: Vec<(JournalKey, Vec<u8>)>,
        height: Sequence,
    ) -> Result<Journaled, RecoverError> {
        let journal = Journal::new(journal);
        let mut batches = Vec::new();
        for sequence in journal.sequences().into_iter().filter(|sequence| *sequence > height) {
            let Some(batch) = record::read_body(&journal, sequence)? else { continue };
            let mut add = |key, statement: Statement, standing| {
                // A batch of a later view may have taken the place of the one that the certificate names.
                if statement.digest == batch.digest()
                    && let Some(proof) = journal.bytes(key)
                {
                    let (epoch, proof) = (statement.epoch, proof.to_vec());
                    let committed = Committed { sequence, epoch, batch: batch.clone(), proof };
                    batches.push(JournaledBatch { committed, standing });
                }
            };
            let (mark, prepared) = (record::mark(sequence), record::prepared(sequence));
            if let Some(CommitCertificate { statement, .. }) = journal.read(mark)? {
                add(mark, statement, BatchStanding::Decided);
            }
            if let Some(PreparedCertificate { statement, .. }) = journal.read(prepared)? {
                add(prepared, statement, BatchStanding::Accepted(statement.view));
            }
        }
        journal.inspected(batches)
    }
}
