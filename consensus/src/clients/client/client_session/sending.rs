//! Sending and resending, and how long to wait in between.

use super::{
    ClientSession, Destination, Fallback, OPENING, Pending, Phase, SigningFailure, WindowEntry,
};
use crate::clients::frames::client_wire::ClientFrame;
use crate::common::message::{Request, RequestBody, SignedRequest};
use crate::common::types::{ReplicaId, SessionId};
use conclave_crypto::reached;

/// Resends after which a [`Fallback`] is taken for the answer.
const FALLBACK_RESENDS_MAX: u32 = 3;

impl ClientSession {
    pub(super) fn open(&mut self, close: Option<SessionId>, attempts: u32, now_ms: u64) {
        let body = RequestBody::OpenSession { opened: self.state.opened, close, nonce: self.nonce };
        self.send_opening(body, attempts, now_ms);
    }

    pub(super) fn send_opening(&mut self, body: RequestBody, attempts: u32, now_ms: u64) {
        let request = match self.issue(&Request { client: self.config.key.public(), body }) {
            Ok(request) => request,
            Err(error) => {
                self.signing_failure = Some(SigningFailure { error, tickets: Vec::new() });
                self.phase = Phase::Failed;
                return;
            }
        };
        let pending = self.launch(OPENING, request, Destination::All, now_ms);
        self.phase = Phase::Opening { pending: Box::new(pending), attempts };
        self.ask_status(now_ms);
    }

    /// Sends a new request and starts its timer.
    pub(super) fn launch(
        &mut self,
        number: u64,
        request: SignedRequest,
        to: Destination,
        now_ms: u64,
    ) -> Pending {
        self.by_digest.insert(request.digest(), number);
        if let Destination::One(replica) | Destination::Copied(replica) = to {
            self.listen_to(replica);
        }
        // An earlier process has sent the request that opened an inherited session.
        let resent = self.inheriting.is_some();
        self.send(to, ClientFrame::Submit { request: request.clone(), resent });
        let due_ms = now_ms.saturating_add(self.interval.after_ms(0));
        self.timers.insert((due_ms, number));
        Pending {
            request,
            epoch: self.chain().newest(),
            sent_to: single_replica(to),
            sent_ms: now_ms,
            due_ms,
            all_ms: due_ms,
            resends: 0,
            busy: 0,
            retry: false,
            has_reply: false,
            fallback: None,
        }
    }

    /// Sends a request again, unless its answer may only be late because the line is slow.
    pub(super) fn resend(&mut self, number: u64, now_ms: u64) {
        if let Some(later_ms) = self.resend_deferred_until(number, now_ms) {
            if let Some(pending) = self.pending_mut(number) {
                pending.all_ms = later_ms;
            }
            return self.set_timer(number, later_ms);
        }
        if self.inherits_in_vain(now_ms) {
            return self.give_up_inheriting(now_ms);
        }
        reached!("a client sends a request again");
        let retry_to = self.primary.destination(now_ms);
        let Some(pending) = self.pending_mut(number) else { return };
        let to = if std::mem::take(&mut pending.retry) { retry_to } else { Destination::All };
        let unanswered_by = pending.sent_to.filter(|_| to == Destination::All);
        pending.sent_to = single_replica(to);
        if let Some(Fallback { resends, .. }) = &mut pending.fallback {
            *resends += 1;
            if *resends >= FALLBACK_RESENDS_MAX {
                return self.fall_back(number, now_ms);
            }
        }
        if to == Destination::All {
            pending.resends = pending.resends.saturating_add(1);
        }
        let (request, resends) = (pending.request.clone(), pending.resends);
        let mut due_ms = pending.all_ms;
        if to == Destination::All {
            due_ms = now_ms.saturating_add(self.interval.after_ms(resends));
            if let Some(pending) = self.pending_mut(number) {
                pending.all_ms = due_ms;
            }
        }
        self.set_timer(number, due_ms);
        match single_replica(to) {
            Some(replica) => self.listen_to(replica),
            None => self.listen_to_all(),
        }
        self.send(to, ClientFrame::Submit { request, resent: true });
        if let Some(replica) = unanswered_by {
            self.primary.on_timeout(replica, now_ms);
        }
    }

    /// Returns the time until which a resend has to wait, because a connection that the request went over carried a
    /// long transfer a moment ago. The request may still be in the client's own queue, or its answer in a replica's; a
    /// resend would only join that queue, and delay everything behind it.
    fn resend_deferred_until(&mut self, number: u64, now_ms: u64) -> Option<u64> {
        let pending = self.pending_mut(number)?;
        let (sent_to, sent_ms, resends) = (pending.sent_to, pending.sent_ms, pending.resends);
        if pending.retry {
            return None;
        }
        let transfer_ms = match sent_to {
            Some(replica) => self.long_transfers.get(&replica),
            None => self.long_transfers.values().max(),
        }?;
        let answer_ms = transfer_ms.saturating_add(self.interval.after_ms(resends));
        let later_ms = answer_ms.min(sent_ms.saturating_add(self.interval.during_transfers_ms()));
        (later_ms > now_ms).then_some(later_ms)
    }

    /// Lets the requests that only this replica got go to all others at the next tick.
    pub(super) fn ask_others_at_once(&mut self, replica: ReplicaId, now_ms: u64) {
        let numbers = (self.acknowledged + 1..).zip(&self.slots);
        let asked = numbers.filter_map(|(number, slot)| match slot {
            WindowEntry::Waiting(pending) if pending.sent_to == Some(replica) => Some(number),
            WindowEntry::Waiting(_) | WindowEntry::Answered => None,
        });
        for number in asked.collect::<Vec<_>>() {
            self.set_timer(number, now_ms);
        }
    }

    /// Completes a request with its fallback, because no better answer has come.
    fn fall_back(&mut self, number: u64, now_ms: u64) {
        let Some(pending) = self.pending_mut(number) else { return };
        if let Some(Fallback { outcome, entry, block, .. }) = pending.fallback.take() {
            self.complete(number, outcome, entry, block, now_ms);
        }
    }

    pub(super) fn set_timer(&mut self, number: u64, due_ms: u64) {
        let Some(pending) = self.pending_mut(number) else { return };
        let before = std::mem::replace(&mut pending.due_ms, due_ms);
        self.timers.remove(&(before, number));
        self.timers.insert((due_ms, number));
    }
}

fn single_replica(to: Destination) -> Option<ReplicaId> {
    match to {
        Destination::One(replica) => Some(replica),
        Destination::All | Destination::Copied(_) => None,
    }
}
