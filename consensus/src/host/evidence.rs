//! Keeps proofs of misbehaviour: a row in the ledger for each fault.
//!
//! Each proof is verified again here, from the members' keys alone, so that no file accuses a
//! replica that did not sign the messages in it. A fault is kept once, however often and in
//! whatever form its proof comes again, and only some faults of each replica are kept, so that a
//! faulty replica cannot fill the disk.

use conclave_crypto::digest::Digest;
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::storage::{Durability, Storage, WriteBatch};
use conclave_protocol::epoch_chain::{ChainError, EpochChain, EpochLink};
use conclave_protocol::evidence::{Accusation, EVIDENCE_BYTES_MAX, Evidence, EvidenceFile};
use conclave_protocol::table::{StorageError, Table};
use std::sync::Arc;

/// The most proofs that are kept against one replica for one type of message.
const KEPT_MAX: usize = 16;

/// Ends of epochs read at once.
const EPOCH_ENDS_MAX: usize = 64;

/// The result of [`EvidenceKeeper::examine`].
#[derive(Debug)]
pub enum ExaminedEvidence {
    /// The fault is new. Write its file first and then call [`EvidenceKeeper::keep`], because a fault that has its row
    /// is never new again.
    New(NewFault),
    /// The fault is known, enough of its kind are, or its culprit is no member.
    Ignored,
    /// The file would have this many bytes, more than its readers accept.
    TooLarge(usize),
    /// The proof does not verify, for this reason. The engine had verified it, so this replica has a bug.
    Unproven(String),
}

/// A proven fault that the ledger has no row for.
#[derive(Debug)]
pub struct NewFault {
    /// The culprit and its fault.
    pub accusation: Accusation,
    /// The encoded [`EvidenceFile`].
    pub file: Vec<u8>,
    row: Digest,
}

/// Decides which proofs are kept, and stores them.
pub struct EvidenceKeeper<S> {
    storage: Arc<S>,
    /// Knows how earlier epochs ended.
    reader: LedgerHandle<S>,
    /// Knows the members of each epoch of which it has learned.
    chain: EpochChain,
    damage: Option<ChainError>,
}

impl<S: Storage> EvidenceKeeper<S> {
    /// Keeps proofs in this ledger; `chain` begins at its genesis.
    #[must_use]
    pub fn new(storage: Arc<S>, reader: LedgerHandle<S>, chain: EpochChain) -> Self {
        Self { storage, reader, chain, damage: None }
    }

    /// The error in a stored end of an epoch, if the last call of [`Self::examine`] met one.
    #[must_use]
    pub fn damage(&self) -> Option<&ChainError> {
        self.damage.as_ref()
    }

    /// Decides whether a proof is to be kept beside the accusations that are `held` already.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn examine(
        &mut self,
        evidence: Evidence,
        held: &[Accusation],
    ) -> Result<ExaminedEvidence, StorageError> {
        let Evidence { culprit, epoch, kind, .. } = evidence;
        self.learn_epochs()?;
        let cluster = self.chain.cluster();
        #[expect(clippy::disallowed_methods, reason = "evidence accuses a key, and has no header")]
        let members = self.chain.members_of(epoch);
        let Some(key) = members.key(culprit) else { return Ok(ExaminedEvidence::Ignored) };
        let subject = match evidence.verify(&cluster, key) {
            Ok(subject) => subject,
            Err(error) => return Ok(ExaminedEvidence::Unproven(error.to_string())),
        };
        let (accusation, row) = (Accusation::of(&evidence, subject), evidence.name(&subject));
        let alike = held.iter().filter(|it| (it.culprit, it.kind) == (culprit, kind));
        if held.contains(&accusation)
            || alike.count() >= KEPT_MAX
            || self.storage.get(Table::Evidence, row.as_bytes())?.is_some()
        {
            return Ok(ExaminedEvidence::Ignored);
        }
        let epochs = self.chain.links_before(epoch).to_vec();
        let file = EvidenceFile { cluster, evidence, epochs }.to_bytes();
        if file.len() > EVIDENCE_BYTES_MAX {
            return Ok(ExaminedEvidence::TooLarge(file.len()));
        }
        Ok(ExaminedEvidence::New(NewFault { accusation, file, row }))
    }

    /// Stores the row of a fault, synced, and returns its accusation.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn keep(&self, fault: NewFault) -> Result<Accusation, StorageError> {
        let mut batch = WriteBatch::default();
        batch.put(Table::Evidence, *fault.row.as_bytes(), fault.file);
        self.storage.write(batch, Durability::Synced)?;
        Ok(fault.accusation)
    }

    /// Reads from the ledger how further epochs ended. If an end is damaged, proofs are verified with the members
    /// before it.
    fn learn_epochs(&mut self) -> Result<(), StorageError> {
        loop {
            let ends = self.reader.epoch_ends(self.chain.newest().0, EPOCH_ENDS_MAX)?;
            self.damage = ends.iter().find_map(|end| self.chain.extend(EpochLink::from(end)).err());
            if self.damage.is_some() || ends.len() < EPOCH_ENDS_MAX {
                return Ok(());
            }
        }
    }
}
