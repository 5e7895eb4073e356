//! Hands a session on from a process that ends to the next one, which then needs no block to open its own.
//!
//! A [`Handover`] is kept in a file, and files are copied and restored. So any number of processes may inherit the same
//! one, at once or years apart, and none of them can tell. Three rules make that safe:
//!
//! 1. The heir first sends the request that opened the session again. While the session is open, replicas reply from
//!    their records, without a block. Otherwise the heir opens a session of its own, with its own nonce. It also does so if
//!    it cannot accept those replies.
//! 2. The heir [salts](conclave_protocol::salt) its numbers, so its requests are never taken for those of another heir.
//! 3. If another heir has used a number, the request is refused as a conflict. It has not executed and never will, so
//!    the caller may submit the transaction in a new session. No other refusal permits that: a session that is closed
//!    has forgotten what it executed.

use super::{ClientSession, SessionPhase};
use conclave_crypto::{mistake, reached};
use conclave_protocol::message::{BlockHeader, RequestBody};
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::rules::Rules;
use conclave_protocol::salt::PLAIN_MAX;
use conclave_protocol::types::{Epoch, RequestNumber, Sequence, SessionId};
use serde::{Deserialize, Serialize};

/// An open session without requests in flight, as its last process leaves it to the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// The session.
    pub session: SessionId,
    /// With `nonce`, the rest of the request that opened it.
    close: Option<SessionId>,
    nonce: [u8; 16],
    /// With `height`, the block from which its first process learned that it was open. The request may have been
    /// ordered before, and then the replicas' records name the earlier block.
    epoch: Epoch,
    height: Sequence,
    /// The highest plain number that was used.
    used: RequestNumber,
}

impl ClientSession {
    /// The session for the next process, if this one ends now; it must submit nothing afterwards. `None` if a request
    /// has no reply yet, if the numbers are used up, or if the cluster's version has no salted numbers.
    #[must_use]
    pub fn handover(&self) -> Option<Handover> {
        let used = RequestNumber(self.acknowledged).plain();
        let is_idle = self.session().is_some() && self.in_window() == 0;
        let can_salt = Rules::of(self.epochs.settings()?.version).has_salts;
        (is_idle && can_salt && used.0 < PLAIN_MAX).then_some(Handover { used, ..self.opening? })
    }

    /// Whether an earlier process opened this session.
    #[must_use]
    pub(crate) fn is_inherited(&self) -> bool {
        RequestNumber(self.acknowledged).is_salted()
    }

    /// Whether the session can be inherited. Replies from an epoch whose end is proven would not be accepted.
    pub(super) fn can_inherit(&self, handover: &Handover) -> bool {
        handover.epoch >= self.chain().newest() && handover.used.0 < PLAIN_MAX
    }

    /// Asks whether the session is still open, by repeating the request that opened it.
    pub(super) fn reopen(&mut self, handover: Handover, now_ms: u64) {
        let Handover { session, close, nonce, .. } = handover;
        let body = RequestBody::OpenSession { opened: session.minus(1).0, close, nonce };
        self.inheriting = Some(handover);
        self.send_opening(body, 0, now_ms);
    }

    /// Whether replicas have replied to the heir's question, and a view-change timeout has passed without a proof. Their
    /// records may name a block of an epoch that has ended, or whose members are gone. They would then send the same
    /// reply for ever, and never order the question.
    pub(super) fn inherits_in_vain(&self, now_ms: u64) -> bool {
        let SessionPhase::Opening { pending, .. } = &self.phase else { return false };
        self.inheriting.is_some()
            && pending.has_reply
            && now_ms.saturating_sub(pending.sent_ms) >= self.config.view_change_timeout_ms
            && !mistake!("heir-waits-for-an-ended-epoch")
    }

    /// Drops the heir's question, whose timer has expired, and opens a session as a process without a handover does.
    pub(super) fn give_up_inheriting(&mut self, now_ms: u64) {
        reached!("an heir gets no proof, and opens a session of its own");
        self.drop_opening(now_ms);
        self.open(self.state.session, 0, now_ms);
    }

    /// Notes how this process opened its session, for the next one.
    pub(super) fn opened(
        &mut self,
        session: SessionId,
        close: Option<SessionId>,
        block: &BlockHeader,
    ) {
        let (nonce, epoch, height, used) =
            (self.nonce, block.epoch, block.height, RequestNumber(0));
        self.opening = Some(Handover { session, close, nonce, epoch, height, used });
    }

    /// Continues the numbers of a session that this block shows to be open.
    pub(super) fn inherited(&mut self, handover: Handover, block: &BlockHeader) {
        reached!("a process inherits a session");
        self.acknowledged = handover.used.salted(self.random_bits()).0;
        // If the question took a block, as it does once the first one is pruned, it would take one for each later heir.
        self.opening = (block.height == handover.height).then_some(handover);
    }

    /// Whether an inherited session has no number left for another request.
    pub(super) fn is_used_up(&self) -> bool {
        let used = RequestNumber(self.acknowledged).plain().plus(self.in_window());
        self.is_inherited() && used.0 >= PLAIN_MAX
    }

    /// Whether this outcome shows that another process uses the inherited session too.
    pub(super) fn is_contested(&self, outcome: &Outcome) -> bool {
        self.is_inherited()
            && matches!(outcome, Outcome::Refused(Refusal::Conflict(_) | Refusal::Stale(_)))
    }

    /// Random bits of this process alone.
    fn random_bits(&self) -> u64 {
        if mistake!("heirs-share-a-salt") {
            return 0;
        }
        u128::from_le_bytes(self.nonce) as u64
    }
}
