//! §7 InstallSnapshot: a follower that lacks too many blocks is given the ledger's state.
//!
//! The host fetches and checks the state, as for any engine. Raft only adds where its log continues: after the state's
//! block, whose term comes with the state. The ledger's disk holds the state before the engine learns of it, and the
//! journal records it only afterwards. A replica that crashes in between finds a ledger that ends above its log, or in
//! another term, and begins the log there ([`Raft::reset_log_to`]).

use super::log::Log;
use super::message::Position;
use super::{Raft, Role, record};
use crate::engine::Effect;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate};
use conclave_protocol::types::{Epoch, Sequence};
use conclave_protocol::wire;

impl Raft {
    /// Asks for the state of the checkpoint at this height, which a majority holds, if too many blocks lead to it.
    pub(super) fn consider_install(&mut self, height: Sequence) {
        let (delivered, executed) = (self.delivered, self.executed);
        let interval = self.roster.configuration.limits.checkpoint_interval;
        if self.installation.begin(height, delivered, executed, interval, self.now_ms) {
            self.out.push(Effect::FetchState(height));
        }
    }

    /// Asks for a state, since the blocks that this replica lacks do not come. A replica that has executed them and does
    /// not have them can pass on a state.
    ///
    /// A candidate does not ask: if it wins, it has to execute, which it cannot while it waits for a state.
    pub(super) fn install_for_want_of_blocks(&mut self) {
        let least = self.decided_without_gap().next();
        if matches!(self.role, Role::Follower) && self.installation.begin_at(least, self.now_ms) {
            self.out.push(Effect::FetchState(least));
        }
    }

    /// Continues with blocks, since no replica serves the state.
    pub(super) fn on_unserved(&mut self) {
        if self.installation.unserved(self.now_ms) {
            self.deliver();
            self.fetch_from_leader();
        }
    }

    /// Continues from an installed state: the ledger is at this checkpoint, durably.
    pub(super) fn on_installed(
        &mut self,
        certificate: CheckpointCertificate,
        next: Epoch,
        proof: &[u8],
    ) {
        let height = certificate.checkpoint.height;
        let Ok(term) = conclave_protocol::commit_proof::verify_proof(proof) else {
            let reason = format!(
                "the state that another replica sent does not say in which term block {height} was decided; move \
                 data/ledger away and keep it, then start this replica again"
            );
            return self.halt(reason);
        };
        self.installation.installed();
        // The state may contain the pending requests already; clients without an answer send theirs again.
        self.queue.forget_pending();
        self.checkpoints.remember(&certificate.checkpoint);
        self.marks.on_checkpointed(height, self.now_ms);
        (self.delivered, self.executed, self.delivering) = (height, height, next);
        let entry = Position { term, index: height };
        // If the ledger was lost, the log may begin above the state. The blocks between them are fetched.
        if self.log.holds(entry) {
            self.compact_log_through(certificate.checkpoint);
        } else if height > self.log.base().index {
            self.reset_log_to(entry, certificate.checkpoint);
        }
        self.decided = self.decided.max(height);
        self.on_executed(height);
        self.fetch_from_leader();
    }

    /// Replaces the log by an empty one that continues after this decided entry, at which the ledger has a checkpoint.
    /// No entry is lost on which a majority relies: the state contains all that was decided up to there, and entries
    /// that followed a different entry at this index were never decided.
    pub(super) fn reset_log_to(&mut self, entry: Position, checkpoint: Checkpoint) {
        // A log holds no entry of a later term than its replica is in.
        self.adopt_term(entry.term);
        self.persist(record::LAST, wire::encode(&entry.index));
        self.log = Log::new(entry);
        self.reset_epochs();
        self.compact_log_through(checkpoint);
    }
}
