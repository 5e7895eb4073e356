//! Follows the ends of epochs, after which other replicas may vote and another one leads.

use super::{ClientSession, Destination, Event, Misbehaviour};
use crate::epoch_follower::EpochFollower;
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::{Epoch, ReplicaId};

impl ClientSession {
    /// The members and limits that the session knows, from which a later one can [begin](Self::new).
    #[must_use]
    pub fn epochs(&self) -> &EpochFollower {
        &self.epochs
    }

    /// Takes over the knowledge of its caller, which handles announcements because it needs them without a session too.
    /// It must include all that the session knows.
    #[must_use]
    pub fn adopt(&mut self, epochs: &EpochFollower, now_ms: u64) -> Vec<Event> {
        let before = self.proven();
        self.epochs.clone_from(epochs);
        self.follow(before, now_ms);
        self.drain()
    }

    pub(super) fn on_epoch_ends(&mut self, from: ReplicaId, ends: &[EpochEnd], now_ms: u64) {
        let before = self.proven();
        match self.epochs.on_ends(ends) {
            Ok(()) => {
                let question = self.epochs.ask(from);
                self.out.extend(
                    question.map(|frame| Event::Send { to: Destination::One(from), frame }),
                );
            }
            Err(error) => self.misbehaved(from, Misbehaviour::EpochEnd(error)),
        }
        self.follow(before, now_ms);
    }

    pub(super) fn chain(&self) -> &EpochChain {
        self.epochs.chain()
    }

    /// The newest proven epoch, and the digest of its members.
    fn proven(&self) -> (Epoch, Digest) {
        (self.chain().newest(), self.members().digest())
    }

    /// Acts on whatever was learned since `before`.
    fn follow(&mut self, before: (Epoch, Digest), now_ms: u64) {
        if let Some(timeout_ms) = self.epochs.settings().map(|it| it.limits.view_change_timeout_ms)
            && timeout_ms != self.config.view_change_timeout_ms
        {
            self.config.view_change_timeout_ms = timeout_ms;
            self.windows.iter_mut().for_each(|window| window.set_timeout(timeout_ms));
            self.primary.set_timeout(timeout_ms);
        }
        self.apply_limit(now_ms);
        let (epoch, digest) = self.proven();
        if epoch == before.0 {
            return;
        }
        if digest != before.1 {
            reached!("a client learns of other members");
            self.out.push(Event::Members { epoch, members: self.members().clone() });
        }
        // Another replica leads now, and replies that named the new members could not be counted. So no request waits
        // for its timer.
        self.listen_to_all();
        self.primary.enter(epoch, now_ms);
        self.resend_at_once(|_| true, now_ms);
    }
}
