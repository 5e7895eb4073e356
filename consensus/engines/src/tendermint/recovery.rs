//! Restores a replica's state from its journal and its ledger, or reads the journal of a stopped one.
//!
//! A replica restarts at the highest height that ledger, stable checkpoint, certificates, locks and position name. It
//! does not skip to the end of its reservation: if all replicas did, nobody would decide the heights in between.

use super::Tendermint;
use super::deciding::Decision;
use super::height::Height;
use super::message::{Message, PRECOMMIT, PREVOTE};
use super::own_votes::NewestVotes;
use super::record::{self, Lock, Position};
use crate::byzantine::{Core, EngineConfig, Journal, RecoverError};
use crate::checkpoint_lag::CheckpointLag;
use crate::engine::{Effect, JournalKey};
use crate::journaled::{BatchStanding, Journaled, JournaledBatch};
use crate::requests::Pace;
use conclave_crypto::{mistake, reached};
use conclave_protocol::decision::{Committed, LedgerTip};
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::CommitCertificate;
use conclave_protocol::types::{Sequence, Timestamp};
use conclave_protocol::wire;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Tendermint {
    /// The engine as it is after a start, and the effects to carry out first.
    ///
    /// # Errors
    /// [`RecoverError`].
    pub fn recover(
        config: EngineConfig,
        journal: Vec<(JournalKey, Vec<u8>)>,
        tip: LedgerTip,
        now: Timestamp,
    ) -> Result<(Self, Vec<Effect<Message>>), RecoverError> {
        let journal = Journal::new(journal);
        let tip_proof = wire::decode(&tip.proof, wire::CONTROL_BYTES_MAX).ok();
        let mut engine = Self::new(Core::recover(config, &journal, tip, now)?);
        let position = journal.read::<Position>(record::POSITION)?;
        if let Some(position) = position.filter(|it| it.epoch == engine.core.epoch()) {
            engine.recover_position(position);
        }
        for height in journal.sequences() {
            let lock = journal.read::<Lock>(record::lock(height))?;
            if let Some(certificate) = journal.read(record::certificate(height))? {
                engine.recover_decision(certificate, lock.as_ref().map(|lock| &lock.batch));
            }
            if let Some(lock) = lock.filter(|_| !mistake!("lock-forgotten-at-start")) {
                engine.recover_lock(lock);
            }
        }
        if let Some(certificate) = tip_proof {
            engine.recover_tip(certificate);
        }
        Core::deliver(&mut engine);
        let effects = std::mem::take(&mut engine.core.out);
        Ok((engine, effects))
    }

    /// The decided and the locked batches that a journal holds above a height.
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
            let Some(Lock { polka, batch }) = journal.read(record::lock(sequence))? else {
                continue;
            };
            let mut add = |epoch, proof, standing| {
                let committed = Committed { sequence, epoch, batch: Arc::clone(&batch), proof };
                batches.push(JournaledBatch { committed, standing });
            };
            let certificate = journal.read::<CommitCertificate>(record::certificate(sequence))?;
            if let Some(certificate) =
                certificate.filter(|it| it.statement.digest == batch.digest())
            {
                add(
                    certificate.statement.epoch,
                    wire::encode(&certificate),
                    BatchStanding::Decided,
                );
            }
            add(
                polka.statement.epoch,
                wire::encode(polka.as_ref()),
                BatchStanding::Accepted(polka.round()),
            );
        }
        journal.inspected(batches)
    }

    /// The engine above all that the core knows to be decided, as if it had signed nothing.
    fn new(core: Core<Self>) -> Self {
        Self {
            height: Height::new(core.low.max(core.delivered).next()),
            decisions: BTreeMap::new(),
            position: Position::start(core.epoch()),
            found_reserved: Sequence(0),
            newest: NewestVotes::default(),
            absent: Arc::default(),
            away: Default::default(),
            overtaken: None,
            stop: None,
            is_back: false,
            fetches: BTreeMap::new(),
            pace: Pace::new(core.limits.batch_bytes_max, 1),
            checkpoint_lag: CheckpointLag::new(&core.limits, core.limits.window),
            replay_due: false,
            failed_rounds: 0,
            suspicion: None,
            core,
        }
    }

    fn recover_position(&mut self, position: Position) {
        (self.position, self.found_reserved) = (position, position.reserved);
        self.skip_through(position.height.minus(1));
        if mistake!("restart-at-reserved-height") {
            self.skip_through(position.reserved.minus(1));
        }
        if position.height == self.height.number && !mistake!("round-forgotten-at-start") {
            self.height.round.number = position.round;
        }
    }

    /// Restores a decision, with its batch if this replica had locked it. It may be of an earlier epoch.
    fn recover_decision(&mut self, certificate: CommitCertificate, locked: Option<&Arc<Batch>>) {
        let (statement, height) = (certificate.statement, certificate.statement.sequence);
        if statement.epoch != self.core.epoch_of(height) {
            return;
        }
        let batch =
            locked.filter(|it| it.digest() == statement.digest && height > self.core.delivered);
        if height > self.core.low {
            self.newest.note_all(PRECOMMIT, &statement, &certificate.commits);
            let (certificate, batch) = (Arc::new(certificate), batch.cloned());
            self.decisions.insert(height, Decision { certificate, batch, proposal: None });
            self.skip_through(height);
        } else if let Some(batch) = batch {
            self.core.keep_decided(&certificate, batch);
        }
    }

    /// Restores the lock of an undecided height, which is the valid value too.
    fn recover_lock(&mut self, lock: Lock) {
        let statement = lock.polka.statement;
        if statement.epoch != self.core.epoch() || statement.sequence < self.height.number {
            return;
        }
        reached!("a start finds a lock");
        self.skip_through(statement.sequence.minus(1));
        // A crash cut the write after the lock. The polka may hold a prevote of this replica that no position records, so
        // the precommit is the only vote that is left to it in that round.
        if self.position.is_before(PRECOMMIT, &statement) {
            self.position.advance(PRECOMMIT, &statement);
            self.core.persist(record::POSITION, wire::encode(&self.position));
            self.height.round.number = statement.view;
        }
        self.newest.note_all(PREVOTE, &statement, &lock.polka.prevotes);
        self.height.polkas.insert(self.core.id, Arc::clone(&lock.polka));
        self.height.valid = Some(lock.clone());
        self.height.locked = Some(lock);
    }

    /// Journals the certificate of the ledger's last block, unless the journal has it. This replica is about to vote
    /// above that block, and a power failure can still take the block from the ledger.
    fn recover_tip(&mut self, certificate: CommitCertificate) {
        let height = certificate.statement.sequence;
        if height > self.core.low && !self.decisions.contains_key(&height) {
            self.core.persist_lazily(record::certificate(height), wire::encode(&certificate));
            self.recover_decision(certificate, None);
        }
    }
}
