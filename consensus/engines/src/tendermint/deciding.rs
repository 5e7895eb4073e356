//! How one height ends and the next begins, and what is kept of the decided ones.

use super::height::Height;
use super::message::PRECOMMIT;
use super::{Tendermint, record};
use crate::byzantine::Core;
use crate::byzantine::message::Decided;
use crate::engine::Effect;
use conclave_crypto::mistake;
use conclave_protocol::decision::Committed;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::{CommitCertificate, Vote};
use conclave_protocol::types::{ReadToken, Sequence};
use conclave_protocol::wire;
use std::sync::Arc;

/// Batches stay in memory for this many delivered heights, for peers that are a little behind.
const BATCHES_BEHIND: u64 = 8;

/// The paper's `decision[h]`, kept until a stable checkpoint covers it.
pub(super) struct Decision {
    pub(super) certificate: Arc<CommitCertificate>,
    /// None once the ledger has it, and after a restart if this replica had not locked it.
    pub(super) batch: Option<Arc<Batch>>,
    /// The proposal of the last round, to compare with those that peers show.
    pub(super) proposal: Option<Vote>,
}

impl Tendermint {
    /// Lines 51 to 54. The batch is delivered before the next proposal is made, so that its requests have left the queue.
    pub(super) fn decide(&mut self, certificate: Arc<CommitCertificate>, batch: Arc<Batch>) {
        let (height, round) = (self.height.number, &mut self.height.round);
        let is_proposed =
            round.proposal.as_ref().is_some_and(|it| it.batch.digest() == batch.digest());
        if let Some(proposed_ms) = round.proposed_ms.take_if(|_| is_proposed) {
            let (now_ms, timeout_ms) = (self.core.now_ms, self.core.base_timeout_ms());
            self.pace.decided(proposed_ms, now_ms, batch.bytes().len(), timeout_ms);
        }
        if batch.checkpoint && batch.requests.is_empty() && batch.change.is_none() {
            self.core.marked(height.minus(1));
        }
        self.checkpoint_lag.on_proposed(height, self.core.now_ms);
        self.keep_decision(certificate, Arc::clone(&batch));
        Core::deliver(self);
        if self.core.delivered < height {
            batch.requests.iter().for_each(|request| self.core.queue.mark_proposed(request));
        }
    }

    /// Journals a certificate and begins the height after it. The record precedes every later lock and position: this
    /// replica never votes below those, so it must be able to prove to the others that they need not either.
    fn keep_decision(&mut self, certificate: Arc<CommitCertificate>, batch: Arc<Batch>) {
        let height = certificate.statement.sequence;
        if !mistake!("decision-not-journaled") {
            self.core
                .persist_lazily(record::certificate(height), wire::encode(certificate.as_ref()));
        }
        let proposal = self.height.round.proposal.as_ref().map(|proposal| proposal.vote);
        let proposal = proposal.filter(|vote| vote.statement.sequence == height);
        self.decisions.insert(height, Decision { certificate, batch: Some(batch), proposal });
        self.skip_through(height);
    }

    /// Begins the height after this decided one, unless this replica is there already.
    pub(super) fn skip_through(&mut self, decided: Sequence) {
        if decided >= self.height.number {
            self.start_height(decided.next());
        }
    }

    pub(super) fn start_height(&mut self, number: Sequence) {
        self.take_back_proposal();
        self.height = Height::new(number);
        self.replay_due = true;
        self.core.due.propose = true;
    }

    /// Takes a decided batch that a peer sent from its ledger. Returns whether it was kept.
    pub(super) fn take_decided(&mut self, Decided { certificate, batch }: &Decided) -> bool {
        let statement = &certificate.statement;
        if statement.epoch == self.core.epoch() {
            if self.halts_at_second(certificate) {
                return false;
            }
            self.newest.note_all(PRECOMMIT, statement, &certificate.commits);
            if statement.sequence == self.height.number && self.core.in_window(statement.sequence) {
                self.decide(Arc::new(certificate.clone()), Arc::clone(batch));
                return true;
            }
        }
        self.fill_decision(statement.sequence, batch) || self.core.keep_decided(certificate, batch)
    }

    /// Adds the batch to a decision that lacks it. Returns whether there was one.
    pub(super) fn fill_decision(&mut self, height: Sequence, batch: &Arc<Batch>) -> bool {
        let lacks = |decision: &&mut Decision| {
            decision.batch.is_none() && decision.certificate.statement.digest == batch.digest()
        };
        let decision = self.decisions.get_mut(&height).filter(lacks);
        let Some(decision) = decision.filter(|_| height > self.core.delivered) else {
            return false;
        };
        decision.batch = Some(Arc::clone(batch));
        self.core.due.deliver = true;
        self.core.due.propose = true;
        true
    }

    /// Follows the ledger, which may be handed batches that came ahead of the current height.
    pub(super) fn follow_delivery(&mut self, committed: Committed) {
        let height = committed.sequence;
        if height >= self.height.number {
            let Decided { certificate, batch } = Decided::from(committed);
            self.keep_decision(Arc::new(certificate), batch);
        }
        if let Some(behind) = self.decisions.get_mut(&height.minus(BATCHES_BEHIND)) {
            behind.batch = None;
        }
    }

    /// Drops the decisions that the stable checkpoint covers. The core keeps those that the ledger still needs.
    pub(super) fn forget_stable(&mut self) {
        let above = self.decisions.split_off(&self.core.low.next());
        for (height, decision) in std::mem::replace(&mut self.decisions, above) {
            if let Some(batch) = decision.batch.filter(|_| height > self.core.delivered) {
                self.core.keep_decided(&decision.certificate, &batch);
            }
        }
        if self.height.number <= self.core.low {
            self.overtaken = self.height.certificate.clone().or(self.overtaken.take());
        }
        self.skip_through(self.core.low);
    }

    /// Takes the batch of a proposal that has come after its height ended here, if the ledger still needs it.
    pub(super) fn take_overtaken(&mut self, batch: &Arc<Batch>) -> bool {
        let certificate = self.overtaken.take_if(|it| it.statement.digest == batch.digest());
        let is_kept = certificate.is_some_and(|it| self.core.keep_decided(&it, batch));
        self.core.due.deliver |= is_kept;
        is_kept
    }

    /// The commit certificate of a height of this epoch above the stable checkpoint.
    pub(super) fn certificate(&self, height: Sequence) -> Option<Arc<CommitCertificate>> {
        if height == self.height.number {
            self.height.certificate.clone()
        } else {
            self.decisions.get(&height).map(|decision| Arc::clone(&decision.certificate))
        }
    }

    /// Names the height from which on this replica replies to a quorum read: the highest at which it may hold a lock.
    ///
    /// A block is decided once a quorum has locked it. The quorum that replies to a read shares a correct replica with
    /// that one, so its equal replies include every block that was decided before the read began.
    pub(super) fn on_read(&mut self, token: ReadToken) {
        let is_locked = self.height.locked.is_some() && !mistake!("read-ignores-lock");
        let sequence = self.height.number.minus(u64::from(!is_locked));
        self.core.out.push(if self.core.serves_reads() {
            Effect::ReadReady { token, sequence }
        } else {
            Effect::ReadRefused(token)
        });
    }
}
