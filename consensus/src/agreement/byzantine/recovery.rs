//! Restores a replica's state from its journal and its ledger.
//!
//! The ledger says which epochs ended and what was executed; the journal says what this replica
//! signed or may have signed since. A record of an earlier epoch is void. Batches whose commit mark
//! is journaled and which the ledger lost are handed over again.

use super::catch_up::CatchUp;
use super::certificate::{CertificateError, CommitCertificate, PreparedCertificate, keys_of};
use super::checkpoint::Checkpoints;
use super::epoch::Epochs;
use super::message::{Message, Sealed, ViewChange, Vote};
use super::own_votes::Probe;
use super::record::{self, Initial, Marker, Reserved, StoredNewView};
use super::seats::Seats;
use super::signer::Signer;
use super::suspect::Suspecting;
use super::switch::Switching;
use super::view_change::ViewChanges;
use super::{Due, Pbft, PbftConfig};
use crate::agreement::checkpoint_lag::CheckpointLag;
use crate::agreement::engine::{Effect, JournalKey, Record, Verifier};
use crate::agreement::requests::{Pace, RequestQueue};
use crate::common::epoch_ends::EpochEnds;
use crate::common::membership::Genesis;
use crate::common::message::{Batch, Checkpoint, CheckpointCertificate, EpochEnd, LedgerTip};
use crate::common::roster::Roster;
use crate::common::types::{Epoch, Sequence, Timestamp, View};
use crate::common::wire;
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::{mistake, reached};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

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
pub(super) struct Journal(pub(super) BTreeMap<JournalKey, Vec<u8>>);

impl Journal {
    pub(super) fn read<T: serde::de::DeserializeOwned>(
        &self,
        slot: JournalKey,
    ) -> Result<Option<T>, RecoverError> {
        let Some(bytes) = self.0.get(&slot) else { return Ok(None) };
        // Records are our own: they may be larger than a frame.
        wire::decode_stored(bytes).map(Some).map_err(|_| RecoverError::Damaged(slot))
    }

    pub(super) fn batch(&self, sequence: Sequence) -> Result<Option<Arc<Batch>>, RecoverError> {
        let slot = record::body(sequence);
        let Some(bytes) = self.0.get(&slot) else { return Ok(None) };
        let batch = Batch::decode(bytes, wire::FRAME_BYTES_MAX);
        batch.map(|batch| Some(Arc::new(batch))).map_err(|_| RecoverError::Damaged(slot))
    }

    pub(super) fn sequences(&self) -> BTreeSet<Sequence> {
        let sequence = |slot: &JournalKey| match slot {
            JournalKey::Named(_) => None,
            JournalKey::Sequenced(sequence, _) => Some(*sequence),
        };
        self.0.keys().filter_map(sequence).collect()
    }
}

impl Pbft {
    /// The records that `init` writes into a new journal. No votes were cast before them.
    #[must_use]
    pub fn initial_records() -> Vec<Record> {
        let initial = Initial { version: record::VERSION };
        vec![Record { key: record::INITIAL, bytes: wire::encode(&initial), lazy: false }]
    }

    /// The record that the host writes, durably, into an empty journal that takes the place of a lost or rolled back
    /// one. The replica then recovers from the new journal. Each such journal needs a new nonce.
    #[must_use]
    pub fn rejoin_marker(nonce: Digest) -> Record {
        let marker = Marker { nonce, since: None };
        Record { key: record::REJOIN, bytes: wire::encode(&marker), lazy: false }
    }

    /// The engine as it is after a start, and the effects to carry out first.
    ///
    /// # Errors
    /// [`RecoverError`].
    pub fn recover(
        config: PbftConfig,
        journal: Vec<(JournalKey, Vec<u8>)>,
        tip: LedgerTip,
        now: Timestamp,
    ) -> Result<(Self, Vec<Effect<Message>>), RecoverError> {
        let journal = Journal(journal.into_iter().collect());
        let initial = journal.read::<Initial>(record::INITIAL)?;
        let marker = journal.read::<Marker>(record::REJOIN)?;
        if initial.is_some_and(|initial| initial.version != record::VERSION) {
            return Err(RecoverError::Damaged(record::INITIAL));
        }
        if !journal.0.contains_key(&record::INITIAL) && marker.is_none() {
            return Err(RecoverError::Missing);
        }
        let (seed, genesis) = (config.seed, Arc::clone(&config.genesis));
        let mut engine = Self::at_tip(config, &tip, now)?;
        engine.epochs.marker = marker;
        engine.take_seat();
        engine.recover_epoch(&genesis, &journal, tip.epoch_ends)?;
        engine.epochs.ending = tip.pending_epoch.filter(|next| next.header.epoch == engine.epoch());
        engine.recover_stable(&journal, tip.stable)?;
        engine.recover_leavers();
        engine.epochs.installed = Some((tip.height, tip.membership.epoch));
        engine.recover_view(&journal)?;
        engine.recover_log(&journal)?;
        engine.recover_probe(&journal, seed)?;
        engine.journaled = engine.log.last_key_value().map_or(Sequence(0), |(last, _)| *last);
        engine.deliver();
        let effects = std::mem::take(&mut engine.out);
        Ok((engine, effects))
    }

    /// The engine in the first epoch, at the height that the ledger executed.
    fn at_tip(config: PbftConfig, tip: &LedgerTip, now: Timestamp) -> Result<Self, RecoverError> {
        let PbftConfig { id, key, genesis, seed: _ } = config;
        let cluster = genesis.cluster();
        let membership = genesis.membership.clone();
        let timeout_ms = genesis.limits.view_change_timeout_ms;
        let roster = Arc::new(Roster::of_genesis(&genesis));
        Ok(Self {
            cluster,
            limits: Arc::new(genesis.limits.clone()),
            verifier: Arc::new(Verifier::default()),
            configuration: Arc::clone(&roster.configuration),
            roster,
            seats: Seats::default(),
            signer: Signer::new(id, key, cluster),
            keys: Arc::new(keys_of(&membership)?),
            membership: Arc::new(membership),
            base: Sequence(0),
            epoch_ends: EpochEnds::default(),
            view: View(0),
            active: true,
            low: Sequence(0),
            log: BTreeMap::new(),
            next: tip.height.next(),
            decided_through: tip.height,
            delivered: tip.height,
            executed: tip.height,
            awaiting_change: None,
            reserved: VecDeque::new(),
            queue: RequestQueue::new(),
            checkpoint_lag: CheckpointLag::new(&genesis.limits, genesis.limits.window),
            pace: Pace::new(genesis.limits.batch_bytes_max, genesis.limits.in_flight_max),
            checkpoints: Checkpoints::recovered(tip.checkpoint.clone()),
            catch_up: CatchUp::default(),
            suspicion: Suspecting::new(timeout_ms),
            changes: ViewChanges::default(),
            epochs: Epochs::default(),
            switching: Switching::default(),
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
            journaled: Sequence(0),
            absent: Arc::default(),
            checked_votes: Arc::default(),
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
                self.await_own(stable);
            }
        }
        self.decided_through = self.low.max(self.delivered);
        self.next = self.decided_through.next();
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

    /// Restores the view: the highest for which this replica has a VIEW-CHANGE of its own or a NEW-VIEW. In the view of
    /// a VIEW-CHANGE without its NEW-VIEW it cast no votes.
    fn recover_view(&mut self, journal: &Journal) -> Result<(), RecoverError> {
        let change = journal
            .read::<Sealed<ViewChange>>(record::VIEW_CHANGE)?
            .filter(|it| self.is_remembered(it));
        let stored = journal
            .read::<StoredNewView>(record::NEW_VIEW)?
            .filter(|it| it.new_view.value().epoch == self.epoch());
        let changed = change.as_ref().map_or(View(0), |it| it.value().view);
        let entered = stored.as_ref().map_or(View(0), |it| it.new_view.value().view);
        self.view = changed.max(entered);
        self.active = entered == self.view;
        if let Some(change) = change {
            reached!("a start finds its VIEW-CHANGE");
            let id = self.id();
            Arc::make_mut(&mut self.changes.newest).insert(id, Arc::new(change));
        }
        let reserved = journal
            .read::<Reserved>(record::RESERVED)?
            .filter(|it| it.epoch == self.epoch() && it.view == self.view);
        if let Some(Reserved { through, .. }) = reserved {
            reached!("a start finds a reservation");
            self.abstain_through(through);
            self.reserved.push_back((through, 0));
        }
        if let Some(StoredNewView { new_view, changes }) = stored {
            reached!("a start finds a NEW-VIEW");
            let proposals = &new_view.value().proposals;
            let last = proposals.last().map(|vote| vote.statement.sequence);
            if self.active {
                let named = |vote: &Vote| (vote.statement.sequence, vote.statement.digest);
                self.signer.names(proposals.iter().map(named));
                self.changes.last_proposal = last.unwrap_or(self.low);
                let _ = self.adopt_proposals(proposals);
            }
            self.changes.kept = changes;
            self.changes.new_view = Some(new_view);
        }
        self.next = self.next.max(self.changes.last_proposal.next());
        Ok(())
    }

    fn recover_log(&mut self, journal: &Journal) -> Result<(), RecoverError> {
        for sequence in journal.sequences() {
            let batch = journal.batch(sequence)?;
            let mark = journal.read::<CommitCertificate>(record::mark(sequence))?;
            let certificate = journal.read::<PreparedCertificate>(record::prepared(sequence))?;
            if let Some(certificate) = certificate
                && certificate.statement.epoch == self.epoch()
                && sequence > self.low
            {
                let batch = batch.clone().filter(|it| it.digest() == certificate.statement.digest);
                // A certificate and its batch are written together.
                let batch = batch.ok_or(RecoverError::Damaged(record::body(sequence)))?;
                self.recover_undecided(sequence, certificate, batch);
            }
            if let (Some(mark), Some(batch)) = (mark, batch)
                && mark.statement.digest == batch.digest()
                && sequence > self.delivered
                && mark.statement.epoch == self.epoch_of(sequence)
            {
                self.recover_mark(sequence, mark, batch);
            }
        }
        self.raise_decided_through();
        Ok(())
    }

    /// Restores a batch as prepared and no more: only a commit certificate lets the ledger execute it.
    fn recover_undecided(
        &mut self,
        sequence: Sequence,
        certificate: PreparedCertificate,
        batch: Arc<Batch>,
    ) {
        if mistake!("undecided-batch-executed-at-start") && sequence > self.delivered {
            let PreparedCertificate { statement, prepares: commits, .. } = &certificate;
            let (statement, commits) = (*statement, commits.clone());
            let decided = CommitCertificate { statement, commits };
            self.recover_mark(sequence, decided, Arc::clone(&batch));
        }
        self.recover_prepared(sequence, certificate, batch);
    }

    fn recover_prepared(
        &mut self,
        sequence: Sequence,
        certificate: PreparedCertificate,
        batch: Arc<Batch>,
    ) {
        let (view, active) = (self.view, self.active);
        let delivered = self.delivered;
        let instance = self.log.entry(sequence).or_default();
        instance.journaled = Some(batch.digest());
        if active && certificate.statement.view == view {
            let PreparedCertificate { statement, pre_prepare, prepares } = &certificate;
            instance.proposal = Some(Vote { statement: *statement, signature: *pre_prepare });
            let vote = |(id, signature): &(_, _)| (*id, (statement.digest, *signature));
            instance.prepares = prepares.iter().map(vote).collect();
        }
        instance.prepared = Some(certificate);
        if sequence > delivered {
            instance.keep(batch);
        }
    }

    fn recover_mark(&mut self, sequence: Sequence, mark: CommitCertificate, batch: Arc<Batch>) {
        if sequence > self.low {
            let instance = self.log.entry(sequence).or_default();
            instance.decided = Some(Arc::new(mark));
            reached!("a journaled decision is handed over again");
            instance.keep(batch);
        } else {
            self.catch_up.keep_decided(self.delivered, sequence, &mark, &batch);
        }
    }

    /// Prepares the question to the peers about this replica's earlier votes. A replica that is rejoining does not ask.
    fn recover_probe(&mut self, journal: &Journal, seed: u64) -> Result<(), RecoverError> {
        if self.rejoining() {
            return Ok(());
        }
        let id = self.id();
        let parts: [&[u8]; 2] = [&seed.to_le_bytes(), &id.0.to_le_bytes()];
        let token = digest("own-votes", &parts).as_bytes()[..8].try_into().expect("eight bytes");
        let mut probe = Probe::new(u64::from_le_bytes(token), self.epoch());
        let reserved =
            journal.read::<Reserved>(record::RESERVED)?.filter(|it| it.epoch == self.epoch());
        probe.view = reserved.map_or(View(0), |it| it.view);
        probe.through = reserved.map_or(self.base, |it| it.through);
        probe.view_change = self.changes.newest.get(&id).map_or(View(0), |it| it.value().view);
        // The journal holds only the newest NEW-VIEW, whichever replica led. An earlier one of this replica was
        // journaled before.
        let new_view = self.changes.new_view.as_ref().map(|it| it.value().view);
        probe.new_view = new_view.unwrap_or(View(0));
        probe.checkpoint = self.checkpoints.last.max(self.low);
        self.probe = Some(probe);
        Ok(())
    }
}
