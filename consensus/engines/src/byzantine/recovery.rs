//! Restores the core from the journal and the ledger.
//!
//! The ledger says which epochs ended and what was executed. The journal may know later epochs and a later stable
//! checkpoint. The engine reads its own records afterwards.

use super::catch_up::CatchUp;
use super::checkpoint::Checkpoints;
use super::deliver::Backlog;
use super::epoch::Epochs;
use super::learned_timeout::LearnedTimeout;
use super::non_voters::Seats;
use super::record::{self, Initial, Marker};
use super::switch::Switching;
use super::{Core, Due, Hooks};
use crate::early_checkpoints::Marks;
use crate::engine::{Effect, JournalKey};
use crate::journaled::{Journaled, JournaledBatch};
use crate::request_verifier::RequestVerifier;
use crate::requests::RequestQueue;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::{mistake, reached};
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::epoch_ends::EpochEnds;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate, EpochEnd};
use conclave_protocol::roster::Roster;
use conclave_protocol::statements::certificate::{CertificateError, keys_of};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The configuration with which a replica recovers.
pub struct EngineConfig {
    /// Which member this replica is.
    pub id: ReplicaId,
    /// Its key.
    pub key: Arc<SecretKey>,
    /// The genesis, on which the cluster agreed.
    pub genesis: Arc<Genesis>,
    /// Seeds the tokens of OWN-VOTES queries, which only need to differ from start to start.
    pub seed: u64,
}

/// Why a replica cannot start from this journal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// No record says that this journal was made for this replica.
    #[error("the journal is not one that init made; this replica must rejoin")]
    Missing,
    /// A journal record cannot be decoded as the type that its slot holds.
    #[error(
        "the journal's record {0:?} is damaged, or lacks what only the lost ledger told; this replica must rejoin"
    )]
    Damaged(JournalKey),
    /// The ledger is in a later epoch than the journal: the journal is an old copy.
    #[error("the journal is older than the ledger; this replica must rejoin")]
    RolledBack,
    /// The ledger's epochs do not follow from each other.
    #[error("the ledger's ends of epochs do not follow from each other")]
    Epochs,
    /// The members' keys cannot be used.
    #[error("a member's key is unusable: {0}")]
    Key(#[from] CertificateError),
}

impl RecoverError {
    /// Whether a new journal, and a Rejoin, would help.
    #[must_use]
    pub fn is_of_the_journal(&self) -> bool {
        match self {
            Self::Missing | Self::Damaged(_) | Self::RolledBack => true,
            Self::Epochs | Self::Key(_) => false,
        }
    }
}

/// The journal as read, by slot.
pub(crate) struct Journal(BTreeMap<JournalKey, Vec<u8>>);

impl Journal {
    pub(crate) fn new(records: Vec<(JournalKey, Vec<u8>)>) -> Self {
        Self(records.into_iter().collect())
    }

    pub(crate) fn bytes(&self, slot: JournalKey) -> Option<&[u8]> {
        self.0.get(&slot).map(Vec::as_slice)
    }

    pub(crate) fn read<T: serde::de::DeserializeOwned>(
        &self,
        slot: JournalKey,
    ) -> Result<Option<T>, RecoverError> {
        let Some(bytes) = self.0.get(&slot) else { return Ok(None) };
        // Records are our own: they may be larger than a frame.
        wire::decode_stored(bytes).map(Some).map_err(|_| RecoverError::Damaged(slot))
    }

    pub(crate) fn sequences(&self) -> BTreeSet<Sequence> {
        let sequence = |slot: &JournalKey| match slot {
            JournalKey::Named(_) => None,
            JournalKey::Sequenced(sequence, _) => Some(*sequence),
        };
        self.0.keys().filter_map(sequence).collect()
    }

    /// Describes the journal of a stopped replica, in which its engine has found these batches.
    pub(crate) fn inspected(
        &self,
        batches: Vec<JournaledBatch>,
    ) -> Result<Journaled, RecoverError> {
        let has_all_votes = match self.read::<Marker>(record::REJOIN)? {
            Some(marker) => marker.since.is_some(),
            None => self.0.contains_key(&record::INITIAL),
        };
        let stable = self.read::<CheckpointCertificate>(record::STABLE)?;
        let stable = stable.map(|stable| stable.checkpoint.height);
        let ended = self.read::<EpochEnd>(record::EPOCH)?.map(|end| end.header.height);
        let decided_through = stable.max(ended).unwrap_or_default();
        Ok(Journaled { has_all_votes, decided_through, log_end: None, batches })
    }
}

impl<E: Hooks> Core<E> {
    /// The core as it is after a start. It holds the effects to carry out first.
    pub(crate) fn recover(
        config: EngineConfig,
        journal: &Journal,
        tip: LedgerTip,
        now: Timestamp,
    ) -> Result<Self, RecoverError> {
        let initial = journal.read::<Initial>(record::INITIAL)?;
        let marker = journal.read::<Marker>(record::REJOIN)?;
        if initial.as_ref().is_some_and(|initial| initial.version != record::VERSION) {
            return Err(RecoverError::Damaged(record::INITIAL));
        }
        if initial.is_none() && marker.is_none() {
            return Err(RecoverError::Missing);
        }
        let (seed, genesis) = (config.seed, Arc::clone(&config.genesis));
        let mut core = Self::at_tip(config, &tip, now)?;
        core.epochs.marker = marker;
        core.epochs.unused_nonce = journal.read(record::UNUSED_NONCE)?;
        core.take_seat();
        core.recover_epoch(&genesis, journal, tip.epoch_ends)?;
        core.epochs.ending = tip.pending_epoch.filter(|next| next.header.epoch == core.epoch());
        core.recover_stable(journal, tip.stable)?;
        core.recover_leavers();
        core.epochs.installed = Some((tip.height, tip.membership.epoch));
        if mistake!("epoch-end-forgotten-at-start") {
            (core.epochs.ending, core.epochs.installed) = (None, None);
        }
        core.start_probe(seed);
        Ok(core)
    }

    /// The core in the first epoch, at the height that the ledger executed.
    fn at_tip(config: EngineConfig, tip: &LedgerTip, now: Timestamp) -> Result<Self, RecoverError> {
        let EngineConfig { id, key, genesis, seed: _ } = config;
        let roster = Arc::new(Roster::of_genesis(&genesis));
        Ok(Self {
            id,
            key,
            cluster: genesis.cluster(),
            verifier: Arc::new(RequestVerifier::default()),
            checked_votes: Arc::default(),
            membership: Arc::new(genesis.membership.clone()),
            keys: Arc::new(keys_of(&genesis.membership)?),
            configuration: Arc::clone(&roster.configuration),
            roster,
            limits: Arc::new(genesis.limits.clone()),
            seats: Seats::default(),
            base: Sequence(0),
            epoch_ends: EpochEnds::default(),
            low: Sequence(0),
            delivered: tip.height,
            delivered_ms: 0,
            executed: tip.height,
            awaiting_change: None,
            backlog: Backlog::default(),
            queue: RequestQueue::new(),
            checkpoints: Checkpoints::recovered(tip.checkpoint.clone()),
            marks: Marks::new(genesis.limits.checkpoint_interval, tip.height),
            catch_up: CatchUp::default(),
            fetcher: Default::default(),
            round_trips: Default::default(),
            stopped: Default::default(),
            is_sending: false,
            timeout: LearnedTimeout::default(),
            early: BTreeMap::new(),
            epochs: Epochs::default(),
            echo: None,
            switching: Switching::default(),
            pending_since: None,
            probe: None,
            rolled_back: false,
            now_ms: 0,
            tick_ms: None,
            wall: now,
            persists: 0,
            out: Vec::new(),
            due: Due::default(),
            accused: BTreeSet::new(),
            halted: false,
        })
    }

    /// Goes through the epochs that ended: those the ledger knows, then those of the journal. The journal may be ahead,
    /// because a replica enters an epoch without the ledger's state.
    fn recover_epoch(
        &mut self,
        genesis: &Genesis,
        journal: &Journal,
        ends: EpochEnds,
    ) -> Result<(), RecoverError> {
        if let Some(membership) = ends.before() {
            self.configure(membership.clone(), ends.configuration(genesis, membership.epoch))?;
        }
        for end in ends.iter() {
            if end.header.epoch != self.epoch() {
                return Err(RecoverError::Epochs);
            }
            self.recover_end(end)?;
        }
        for end in ends.iter() {
            // Earlier releases dropped the ends of epochs from the journal.
            let slot = record::epoch_end(end.header.epoch);
            if !journal.0.contains_key(&slot) {
                self.persist(slot, wire::encode(end.as_ref()));
            }
        }
        self.epoch_ends = ends;
        let newest = journal.read::<EpochEnd>(record::EPOCH)?;
        let newest = newest.map_or(Epoch(0), |end| end.next.epoch);
        // A journal that waits for its Rejoin is new, and may know fewer epochs than the ledger. Once the Rejoin was
        // ordered, the journal is like any other.
        let waits = self.epochs.marker.is_some_and(|marker| marker.since.is_none());
        if newest < self.epoch() && !waits {
            reached!("the journal is older than the ledger");
            return Err(RecoverError::RolledBack);
        }
        for sequence in journal.sequences() {
            let end = journal.read::<EpochEnd>(record::end_at(sequence))?;
            if let Some(end) = end.filter(|it| it.header.epoch == self.epoch()) {
                let end = Arc::new(end);
                self.recover_end(&end)?;
                self.epoch_ends.push(Arc::clone(&end));
                // The ledger did not store this end before the process stopped. It needs all ends without gaps, and
                // later ones may follow.
                self.out.push(Effect::EpochEnded(end));
            }
        }
        if self.epoch() < newest {
            return Err(RecoverError::Damaged(record::EPOCH));
        }
        Ok(())
    }

    /// Moves to the epoch after this end.
    fn recover_end(&mut self, end: &EpochEnd) -> Result<(), RecoverError> {
        self.follow(end)?;
        self.base = end.header.height;
        self.low = self.base;
        Ok(())
    }

    fn recover_stable(
        &mut self,
        journal: &Journal,
        stored: Option<CheckpointCertificate>,
    ) -> Result<(), RecoverError> {
        let journaled = journal.read::<CheckpointCertificate>(record::STABLE)?;
        for stable in [stored, journaled.clone()].into_iter().flatten().map(Arc::new) {
            let Checkpoint { epoch, height, .. } = stable.checkpoint;
            if epoch == self.epoch() && height > self.low {
                self.low = height;
                self.checkpoints.stable = Some(Arc::clone(&stable));
                self.checkpoints.await_own(stable);
            }
        }
        let journaled = journaled.map_or(Sequence(0), |it| it.checkpoint.height);
        if let Some(stable) = self.checkpoints.stable.clone()
            && stable.checkpoint.height > journaled
        {
            // If the ledger is lost next, the journal has to know h by itself. An idle replica may write nothing else.
            self.persist(record::STABLE, wire::encode(stable.as_ref()));
        }
        // The next epoch's start is journaled before the ledger hears that this one's end is stable: the first Tick
        // does both.
        if !self.is_epoch_over() {
            self.compare_with_ledger();
        }
        Ok(())
    }
}
