//! Restores a replica's state from its journal and its ledger.

use super::checkpoint::Checkpoints;
use super::consenting::Consenting;
use super::election::{Manner, Random};
use super::entry_fetch::EntryFetch;
use super::epochs::Epochs;
use super::following::Following;
use super::log::Log;
use super::message::{Entry, Message, Position};
use super::peers::Peers;
use super::proposing::{CHECKPOINTS_BEHIND_MAX, KEPT_BYTES_MAX};
use super::record::{self, Initial, ReplicaList, TermAndVote};
use super::{Raft, RaftConfig, Role};
use crate::checkpoint_lag::CheckpointLag;
use crate::early_checkpoints::Marks;
use crate::engine::{Effect, JournalKey, Record};
use crate::request_verifier::RequestVerifier;
use crate::requests::RequestQueue;
use crate::state_transfer_policy::StateTransferPolicy;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::decision::LedgerTip;
use conclave_protocol::membership::Genesis;
use conclave_protocol::roster::Roster;
use conclave_protocol::types::{ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Why a replica cannot start. A replica that lost its journal, or has an old copy, forgot votes or entries that it
/// acknowledged: if it voted again, writes that the cluster acknowledged could be lost.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// No record says that this journal was made for this replica.
    #[error("the journal is not one that init made")]
    Missing,
    /// A journal record is missing, or cannot be decoded as the type that its slot holds.
    #[error("the journal's record {0:?} is damaged or missing")]
    Damaged(JournalKey),
    /// The ledger executed an entry that the journal does not hold.
    #[error(
        "the ledger executed entry {ledger}, and the journal, which ends at {journal}, does not hold it: it is an old copy"
    )]
    RolledBack {
        /// Where the log ends.
        journal: Sequence,
        /// The last entry that the ledger executed.
        ledger: Sequence,
    },
    /// The ledger lacks the term of its last block.
    #[error(
        "the ledger does not say in which term block {0} was decided; move data/ledger away and keep it, since it may be the only copy of some blocks; the other replicas send the blocks that they have"
    )]
    TermLost(Sequence),
    /// The ledger was lost, and there is no other replica that could send its blocks.
    #[error(
        "the ledger ends at block {ledger}, the journal begins above {journal}, and no other replica has what lies between; move data/ledger away, keep it, and put a newer copy in its place"
    )]
    LedgerLost {
        /// Where the log begins.
        journal: Sequence,
        /// The last block of the ledger.
        ledger: Sequence,
    },
}

impl RecoverError {
    /// Whether the journal is at fault, not the ledger.
    #[must_use]
    pub fn is_of_the_journal(&self) -> bool {
        !matches!(self, Self::LedgerLost { .. } | Self::TermLost(_))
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
        wire::decode_stored(bytes).map(Some).map_err(|_| RecoverError::Damaged(slot))
    }

    /// Entries above the base, up to the end that is recorded.
    pub(super) fn log(&self) -> Result<Log, RecoverError> {
        let base = self.read::<Position>(record::BASE)?.unwrap_or_default();
        let last = self.read::<Sequence>(record::LAST)?.unwrap_or(base.index);
        let mut log = Log::new(base);
        while log.last().index < last {
            let slot = record::entry(log.last().index.next());
            let entry = self.read::<Entry>(slot)?.ok_or(RecoverError::Damaged(slot))?;
            if entry.term < log.last().term {
                return Err(RecoverError::Damaged(slot));
            }
            log.push(entry, 0);
        }
        Ok(log)
    }

    /// The epochs of this journal's log.
    pub(super) fn epochs(&self, genesis: &Genesis, log: &Log) -> Result<Epochs, RecoverError> {
        let first = || (genesis.membership.epoch, Configuration::of_genesis(genesis));
        Ok(Epochs::of(self.read(record::BASE_EPOCH)?.unwrap_or_else(first), log))
    }

    fn replicas(&self, genesis: &Genesis, id: ReplicaId) -> Result<ReplicaList, RecoverError> {
        Ok(self.read(record::REPLICAS)?.unwrap_or_else(|| ReplicaList {
            height: Sequence(0),
            members: genesis.membership.members.clone(),
            was_listed: genesis.membership.contains(id),
        }))
    }
}

/// The entry that the ledger executed last, or at which its state was installed.
pub(super) fn position_of(tip: &LedgerTip) -> Result<Position, RecoverError> {
    if tip.height == Sequence(0) {
        return Ok(Position::default());
    }
    let term = conclave_protocol::commit_proof::verify_proof(&tip.proof)
        .map_err(|_| RecoverError::TermLost(tip.height))?;
    Ok(Position { term, index: tip.height })
}

impl Raft {
    /// The records that `init` writes into a new journal. No vote was cast before them.
    #[must_use]
    pub fn initial_records() -> Vec<Record> {
        let initial = Initial { version: record::VERSION };
        vec![Record { key: record::INITIAL, bytes: wire::encode(&initial), lazy: false }]
    }

    /// The engine as it is after a start, and the effects to carry out first. It holds Raft's elections;
    /// [`Family`](super::family::Family) runs whichever relative the genesis names.
    ///
    /// # Errors
    /// [`RecoverError`].
    pub fn recover(
        config: RaftConfig,
        journal: Vec<(JournalKey, Vec<u8>)>,
        tip: &LedgerTip,
        now: Timestamp,
    ) -> Result<(Self, Vec<Effect<Message>>), RecoverError> {
        Self::recover_in(Manner::RAFT, config, journal, tip, now)
    }

    pub(super) fn recover_in(
        manner: Manner,
        config: RaftConfig,
        journal: Vec<(JournalKey, Vec<u8>)>,
        tip: &LedgerTip,
        now: Timestamp,
    ) -> Result<(Self, Vec<Effect<Message>>), RecoverError> {
        let journal = Journal(journal.into_iter().collect());
        let initial = journal.read::<Initial>(record::INITIAL)?.ok_or(RecoverError::Missing)?;
        if initial.version != record::VERSION {
            return Err(RecoverError::Damaged(record::INITIAL));
        }
        let term_and_vote = journal.read::<TermAndVote>(record::TERM_AND_VOTE)?.unwrap_or_default();
        let log = journal.log()?;
        if log.last().term > term_and_vote.term {
            return Err(RecoverError::Damaged(record::TERM_AND_VOTE));
        }
        let (base, last) = (log.base().index, log.last().index);
        let executed = position_of(tip)?;
        let known = tip.height < base || log.holds(executed);
        // Only after a state was installed is the ledger at an entry that the log does not hold, and then it is at a
        // checkpoint.
        let installed = tip.checkpoint.clone().filter(|it| it.height == tip.height && !known);
        if !known && installed.is_none() {
            return Err(RecoverError::RolledBack { journal: last, ledger: tip.height });
        }
        let epochs = journal.epochs(&config.genesis, &log)?;
        let peers = Peers::new(journal.replicas(&config.genesis, config.id)?);
        let mut engine = Self::at(manner, config, term_and_vote, (log, epochs, peers), tip, now);
        if tip.height < base && engine.peers.others.is_empty() {
            return Err(RecoverError::LedgerLost { journal: base, ledger: tip.height });
        }
        if let Some(checkpoint) = installed {
            engine.reset_log_to(executed, checkpoint);
        }
        engine.log.drop_batches(engine.executed, KEPT_BYTES_MAX);
        let effects = std::mem::take(&mut engine.out);
        Ok((engine, effects))
    }

    fn at(
        manner: Manner,
        config: RaftConfig,
        term_and_vote: TermAndVote,
        (log, epochs, peers): (Log, Epochs, Peers),
        tip: &LedgerTip,
        now: Timestamp,
    ) -> Self {
        let RaftConfig { id, genesis, seed } = config;
        let base = log.base().index;
        // The ledger's whole roster comes as the first input.
        let epoch = tip.membership.epoch;
        let configuration = Arc::new(tip.epoch_ends.configuration(&genesis, epoch));
        let limits = Arc::clone(&configuration.limits);
        let roster =
            Roster { height: tip.height, epoch, configuration, ..Roster::of_genesis(&genesis) };
        let mut engine = Self {
            id,
            cluster: genesis.cluster(),
            roster: Arc::new(roster),
            membership: Arc::new(tip.membership.clone()),
            verifier: Arc::new(RequestVerifier::trusting()),
            manner,
            term: term_and_vote.term,
            vote: term_and_vote.vote,
            log,
            epochs,
            peers,
            // Entries that the ledger executed are decided, and so are those below the log, which begins at a
            // checkpoint.
            decided: tip.height.max(base),
            delivered: tip.height,
            delivering: epoch,
            executed: tip.height,
            role: Role::Follower,
            leader: None,
            following: Following::default(),
            fetching: EntryFetch::default(),
            checkpoints: Checkpoints::recovered(base, tip.checkpoint.as_ref()),
            installation: StateTransferPolicy::default(),
            queue: RequestQueue::new(),
            consenting: Consenting::default(),
            lost_entries: BTreeSet::new(),
            halted: false,
            now_ms: 0,
            tick_ms: None,
            wall: now,
            no_votes_before_ms: 0,
            election_due_ms: 0,
            ask_again_ms: 0,
            forward_again_ms: 0,
            executed_ms: 0,
            marked_ms: 0,
            checkpoint_lag: CheckpointLag::new(&limits, CHECKPOINTS_BEHIND_MAX * limits.window),
            idle_marks: 0,
            marks: Marks::new(limits.checkpoint_interval, tip.height),
            random: Random::new(seed, id),
            elections: 0,
            terms_in_vain: 0,
            backoff_changed_ms: 0,
            downlink: Default::default(),
            round_trips: Default::default(),
            successors: Default::default(),
            false_alarms: Default::default(),
            gave_way_in: None,
            persists: 0,
            term_written: 0,
            delivered_written: 0,
            out: Vec::new(),
        };
        engine.update_peers();
        // The only voter of a cluster waits for no other.
        if !engine.voters().eq([id]) {
            engine.no_votes_before_ms = engine.no_votes_after_start_ms();
            engine.restart_election_timer();
        }
        engine
    }
}
