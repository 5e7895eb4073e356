//! Tendermint's part in the work of the shared layer.

use super::Tendermint;
use super::message::{Message, PRECOMMIT};
use super::own_votes::NewestVotes;
use super::record::Position;
use crate::byzantine::message::{Decided, ProgressReport};
use crate::byzantine::{Core, EpochStart, Hooks, Laggard, Need};
use crate::checkpoint_lag::CheckpointLag;
use crate::engine::Reject;
use crate::requests::Pace;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::decision::Committed;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::CommitCertificate;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

impl Hooks for Tendermint {
    const BATCHES_AWAITED: u64 = 2;

    fn core(&self) -> &Core<Self> {
        &self.core
    }

    fn core_mut(&mut self) -> &mut Core<Self> {
        &mut self.core
    }

    fn describe_view(&self, report: &mut ProgressReport) {
        (report.view, report.active) = (self.round(), self.is_back);
    }

    fn decision(&self, height: Sequence) -> Option<(&CommitCertificate, &Arc<Batch>)> {
        let decision = self.decisions.get(&height)?;
        Some((decision.certificate.as_ref(), decision.batch.as_ref()?))
    }

    fn batch(&self, height: Sequence, digest: &Digest) -> Option<Arc<Batch>> {
        if height == self.height.number {
            return self.height.batch(digest).cloned();
        }
        self.decisions.get(&height)?.batch.clone().filter(|batch| batch.digest() == *digest)
    }

    fn own_votes(&self, peer: ReplicaId, token: u64) -> Message {
        self.votes_of(peer, token)
    }

    fn rollback_in_commits(&self, certificate: &CommitCertificate) -> Option<String> {
        self.rollback_in(PRECOMMIT, &certificate.statement, &certificate.commits)
    }

    fn need(&self) -> Need {
        Need::Turn
    }

    fn fetch_batches(&mut self) {
        self.fetch_missing();
    }

    fn on_batch(&mut self, from: ReplicaId, height: Sequence, batch: Arc<Batch>) {
        let was_missing = if height == self.height.number {
            self.take_batch(&batch)
        } else {
            self.fill_decision(height, &batch)
        };
        if was_missing {
            reached!("the batch of a polka or certificate is fetched");
            self.core.due.propose = true;
        } else {
            self.core.reject(from, Reject::Known);
        }
    }

    fn on_decided(&mut self, decided: &Decided) -> bool {
        self.take_decided(decided)
    }

    fn on_delivered(&mut self, committed: Committed) {
        self.follow_delivery(committed);
    }

    fn on_low_raised(&mut self) {
        self.forget_stable();
    }

    fn on_installed(&mut self) {
        self.skip_through(self.core.delivered);
    }

    /// The new position reserves nothing, so it is journaled with the first vote.
    fn on_epoch_began(&mut self, start: EpochStart) {
        let core = &self.core;
        if start.new_limits {
            self.pace = Pace::new(core.limits.batch_bytes_max, 1);
            self.checkpoint_lag = CheckpointLag::new(&core.limits, core.limits.window);
        }
        // A member that has rejoined gets its turns, although it has had no occasion to vote yet.
        let back = core.rejoiner().filter(|_| !mistake!("rejoiner-stays-absent"));
        Arc::make_mut(&mut self.absent)
            .retain(|member| core.membership.contains(*member) && back != Some(*member));
        (self.position, self.found_reserved) = (Position::start(core.epoch()), Sequence(0));
        self.newest = NewestVotes::default();
        self.decisions.clear();
        self.overtaken = None;
        self.start_height(core.base.max(core.delivered).next());
    }

    fn hurries_to_catch_up(&self) -> bool {
        !self.is_back && self.core.is_voter() && !mistake!("returning-replica-waits-to-fetch")
    }

    fn restart_requests(&mut self) {
        self.core.queue.restart(true);
    }

    fn check_leader(&mut self) {
        self.core.due.propose = true;
    }

    fn on_report(&mut self, peer: &Laggard<'_>, _: Option<&ProgressReport>) {
        self.on_return(peer);
    }

    fn help(&mut self, peer: &Laggard<'_>) {
        if peer.stuck {
            self.help_stalled(peer);
            self.resend_echoes(peer.id);
        }
    }

    fn on_probe_ended(&mut self) {
        self.repeat_votes();
        self.core.due.sign_checkpoints = true;
        self.core.due.propose = true;
    }
}
