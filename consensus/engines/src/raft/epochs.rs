//! Thesis §4.1: the voters are those of the log's last change, committed or not.
//!
//! A leader appends only changes that execution will accept (`changing`), so each change in a log begins an epoch. The
//! configuration below the log is journaled with the log's base, because the ledger may be lost or be further ahead.

use super::log::Log;
use super::message::change_of;
use super::rules::{drops_truncated_changes, reads_changes_at_start};
use super::{Raft, Role, record};
use conclave_crypto::reached;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::message::Batch;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use conclave_protocol::wire;

/// The epochs of a log.
pub(super) struct Epochs {
    /// The epoch in force after the newest checkpoint.
    base: (Epoch, Configuration),
    /// The index of each change above that checkpoint, and the configuration after it.
    changes: Vec<(Sequence, Configuration)>,
}

impl Epochs {
    /// The epochs of a log that still has all of its batches.
    pub(super) fn of(base: (Epoch, Configuration), log: &Log) -> Self {
        let mut epochs = Self { base, changes: Vec::new() };
        let mut index = log.base().index.next();
        while let Some(batch) = log.batch(index).filter(|_| reads_changes_at_start()) {
            epochs.push(index, batch);
            index = index.next();
        }
        epochs
    }

    /// The configuration at the end of the log.
    pub(super) fn last(&self) -> &Configuration {
        self.changes.last().map_or(&self.base.1, |(_, configuration)| configuration)
    }

    /// The epoch of the entry at this index, which lies above the newest checkpoint.
    pub(super) fn deciding(&self, index: Sequence) -> Epoch {
        Epoch(self.base.0.0 + self.changes.partition_point(|(at, _)| *at < index) as u64)
    }

    /// The configurations that changes above this index brought.
    pub(super) fn above(&self, index: Sequence) -> impl Iterator<Item = &Configuration> {
        self.changes.iter().filter(move |(at, _)| *at > index).map(|(_, it)| it)
    }

    /// The index of the last change and the voter that it removes, if it removes one.
    pub(super) fn last_removal(&self) -> Option<(Sequence, ReplicaId)> {
        let ((index, after), earlier) = self.changes.split_last()?;
        let before = earlier.last().map_or(&self.base.1, |(_, it)| it);
        let stays = |id: &ReplicaId| after.members.iter().any(|member| member.id == *id);
        before.members.iter().map(|member| member.id).find(|id| !stays(id)).map(|id| (*index, id))
    }

    /// Notes an entry that was appended, and returns whether it is a change.
    pub(super) fn push(&mut self, index: Sequence, batch: &Batch) -> bool {
        let Some(change) = change_of(batch) else { return false };
        self.changes.push((index, self.last().after(change)));
        true
    }
}

impl Raft {
    /// The voters by the log's last change, which may not be committed; in id order.
    pub fn voters(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.epochs.last().members.iter().map(|member| member.id)
    }

    pub(super) fn is_voter(&self, id: ReplicaId) -> bool {
        self.voters().any(|voter| voter == id)
    }

    pub(super) fn majority(&self) -> usize {
        Faults::Crash.of(self.epochs.last().members.len()).quorum()
    }

    /// Removes the entries from this index on. Thesis §4.1: "a server must be prepared to fall back to the previous
    /// configuration in its log".
    pub(super) fn truncate(&mut self, from: Sequence) {
        self.log.truncate(from);
        let kept = self.epochs.changes.partition_point(|(at, _)| *at < from);
        if kept < self.epochs.changes.len() && drops_truncated_changes() {
            reached!("a change of voters is overwritten");
            self.epochs.changes.truncate(kept);
            self.on_configuration();
        }
    }

    /// Moves the changes up to a checkpoint into the journal's record of the base.
    pub(super) fn compact_epochs_through(&mut self, height: Sequence) {
        let count = self.epochs.changes.partition_point(|(at, _)| *at <= height);
        let epoch = self.epochs.deciding(height.next());
        let newest = self.epochs.changes.drain(..count).next_back();
        if let Some((_, configuration)) = newest {
            self.set_base_epoch(epoch, configuration);
        }
    }

    /// Begins the epochs again at the ledger's tip, where a state was installed.
    pub(super) fn reset_epochs(&mut self) {
        self.epochs.changes.clear();
        if self.roster.epoch != self.epochs.base.0 {
            let configuration = Configuration::clone(&self.roster.configuration);
            self.set_base_epoch(self.roster.epoch, configuration);
        }
        self.on_configuration();
    }

    fn set_base_epoch(&mut self, epoch: Epoch, configuration: Configuration) {
        self.epochs.base = (epoch, configuration);
        self.persist(record::BASE_EPOCH, wire::encode(&self.epochs.base));
    }

    /// Adapts to another configuration at the end of the log.
    pub(super) fn on_configuration(&mut self) {
        if matches!(self.role, Role::PreCandidate(_) | Role::Candidate { .. }) {
            self.become_follower();
        }
        self.update_peers();
        self.update_switch();
    }
}
