//! The smallest ledger that an engine can run with: it chains headers, and changes take effect.

use super::governance;
use conclave_crypto::digest::{Digest, digest};
use conclave_protocol::decision::{Checkpointed, Committed, LedgerTip};
use conclave_protocol::epoch_ends::EpochEnds;
use conclave_protocol::membership::{Genesis, Membership};
use conclave_protocol::message::{
    BatchChange, BlockHeader, Checkpoint, CheckpointCertificate, EpochEnd, NextEpoch,
};
use conclave_protocol::quorum::Faults;
use conclave_protocol::roster::Roster;
use conclave_protocol::types::{Epoch, Sequence, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ledger of one replica. A clone of it is the state on the replica's disk.
#[derive(Clone)]
pub struct Ledger {
    pub cluster: Digest,
    pub faults: Faults,
    pub roster: Roster,
    pub interval: u64,
    pub rejoin_interval_ms: u64,
    pub blocks: BTreeMap<Sequence, (BlockHeader, Committed)>,
    pub height: Sequence,
    pub header: Digest,
    pub timestamp: Timestamp,
    pub membership: Membership,
    /// The epoch that decides the next block.
    pub deciding: Epoch,
    pub base: Sequence,
    pub checkpoint: Option<Checkpoint>,
    pub checkpoint_time: Timestamp,
    pub stable: Option<CheckpointCertificate>,
    pub pending_epoch: Option<NextEpoch>,
    pub epoch_ends: Vec<EpochEnd>,
    pub rejoined: BTreeMap<u16, Timestamp>,
    /// The digests of the requests executed, in order; a request executes once.
    pub executed: Vec<Digest>,
    pub known: std::collections::BTreeSet<Digest>,
}

impl Ledger {
    pub fn new(genesis: &Genesis) -> Self {
        let cluster = genesis.cluster();
        Self {
            cluster,
            faults: genesis.faults(),
            roster: Roster::of_genesis(genesis),
            interval: genesis.limits.checkpoint_interval,
            rejoin_interval_ms: genesis.limits.rejoin_interval_ms,
            blocks: BTreeMap::new(),
            height: Sequence(0),
            header: cluster,
            timestamp: Timestamp(0),
            membership: genesis.membership.clone(),
            deciding: genesis.membership.epoch,
            base: Sequence(0),
            checkpoint: None,
            checkpoint_time: Timestamp(0),
            stable: None,
            pending_epoch: None,
            epoch_ends: Vec::new(),
            rejoined: BTreeMap::new(),
            executed: Vec::new(),
            known: std::collections::BTreeSet::new(),
        }
    }

    pub fn tip(&self) -> LedgerTip {
        LedgerTip {
            height: self.height,
            header: self.header,
            proof: self
                .blocks
                .get(&self.height)
                .map(|(_, it)| it.proof.clone())
                .unwrap_or_default(),
            membership: self.membership.clone(),
            base: self.base,
            stable: self.stable.clone(),
            checkpoint: self.checkpoint.clone(),
            pending_epoch: self.pending_epoch.clone(),
            epoch_ends: self.kept_ends(),
        }
    }

    fn kept_ends(&self) -> EpochEnds {
        let mut ends = EpochEnds::default();
        self.epoch_ends.iter().cloned().map(Arc::new).for_each(|end| ends.push(end));
        ends.forget_through(self.height);
        ends
    }

    /// Executes one batch. Returns the checkpoint after it, if there is one.
    pub fn execute(&mut self, committed: &Committed) -> Option<Checkpointed> {
        let batch = &committed.batch;
        assert_eq!(committed.sequence, self.height.next(), "a gap between two executed blocks");
        assert_eq!(committed.epoch, self.deciding, "a block of an epoch that does not decide here");
        self.timestamp = self.timestamp.max(batch.timestamp);
        let next = batch.change.as_ref().and_then(|change| self.takes_effect(change));
        for request in &batch.requests {
            if self.known.insert(request.digest()) {
                self.executed.push(request.digest());
                governance::edit(&mut self.roster, request);
            }
        }
        let results: Vec<u8> =
            batch.requests.iter().flat_map(|request| *request.digest().as_bytes()).collect();
        let header = BlockHeader {
            cluster: self.cluster,
            epoch: committed.epoch,
            height: committed.sequence,
            parent: self.header,
            timestamp: self.timestamp,
            batch: batch.digest(),
            results_root: digest("test-results", &[&results]),
            membership: self.roster.configuration.members_digest,
            next_epoch: next.as_ref().map_or(committed.epoch, |next| next.epoch),
        };
        self.height = committed.sequence;
        self.header = header.hash();
        self.deciding = header.next_epoch;
        (self.roster.height, self.roster.epoch) = (self.height, self.deciding);
        self.blocks.insert(self.height, (header.clone(), committed.clone()));
        let marked = batch.checkpoint && self.timestamp.0 >= self.checkpoint_time.0 + 1_000;
        let due = self.height.0.is_multiple_of(self.interval) || marked || batch.change.is_some();
        if !due {
            return None;
        }
        self.checkpoint_time = self.timestamp;
        let checkpoint = Checkpoint {
            epoch: committed.epoch,
            height: self.height,
            header: self.header,
            state_root: digest("test-root", &[self.header.as_bytes()]),
        };
        self.checkpoint = Some(checkpoint.clone());
        let next = next.map(|membership| NextEpoch {
            header,
            membership,
            batch: Arc::clone(&committed.batch),
        });
        self.pending_epoch = next.clone();
        let Checkpoint { height, header, state_root, .. } = checkpoint;
        Some(Checkpointed { height, header, state_root, next })
    }

    fn takes_effect(&mut self, change: &BatchChange) -> Option<Membership> {
        let BatchChange::Rejoin(rejoin) = change else {
            let accepted =
                governance::reconfigure(&mut self.roster, change, self.faults, &self.cluster);
            return change.next(&self.membership).filter(|_| accepted);
        };
        let id = rejoin.value.replica;
        let recent = self
            .rejoined
            .get(&id.0)
            .is_some_and(|last| self.timestamp.0 < last.0 + self.rejoin_interval_ms);
        if rejoin.value.epoch != self.membership.epoch || recent {
            return None;
        }
        let next = change.next(&self.membership)?;
        self.rejoined.insert(id.0, self.timestamp);
        Some(next)
    }

    /// Notes that the engine has made this checkpoint stable.
    pub fn on_stable(&mut self, certificate: &CheckpointCertificate) {
        if self
            .stable
            .as_ref()
            .is_none_or(|stable| stable.checkpoint.height < certificate.checkpoint.height)
        {
            self.stable = Some(certificate.clone());
        }
        let ends = self
            .pending_epoch
            .as_ref()
            .is_some_and(|next| next.header.height == certificate.checkpoint.height);
        if ends && let Some(NextEpoch { header, membership, batch }) = self.pending_epoch.take() {
            self.base = header.height;
            self.membership = membership.clone();
            let certificate = certificate.clone();
            self.keep_end(&EpochEnd { header, certificate, next: membership, batch });
        }
    }

    /// Keeps the proof of how an epoch ended, even if the ledger is far from there.
    pub fn keep_end(&mut self, end: &EpochEnd) {
        if self.epoch_ends.len() as u64 == end.header.epoch.0 {
            self.epoch_ends.push(end.clone());
        }
    }

    /// The epoch of the members in force. After the last block of an epoch, `deciding` is one ahead of it until that
    /// block is stable.
    pub fn epoch(&self) -> Epoch {
        self.membership.epoch
    }
}
