//! Forwards requests from the replica that a client asked to the primary or leader, which orders them.
//!
//! A small request is forwarded at once, and a large one only as a [reminder](super::reminding).

use super::{Offered, Origin, QueuedRequest, RequestQueue};
use conclave_crypto::reached;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::size::{Size, slow_link_ms};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::sync::Arc;

/// Requests in one FORWARD.
pub(crate) const FORWARD_ITEMS_MAX: usize = 1024;
/// Bytes of requests in one FORWARD.
const FORWARD_BYTES_MAX: usize = 4 << 20;

/// Divides requests among FORWARDs of bounded size.
#[must_use]
pub fn frames(requests: Vec<Arc<SignedRequest>>) -> Vec<Vec<Arc<SignedRequest>>> {
    let mut frames: Vec<Vec<Arc<SignedRequest>>> = Vec::new();
    let mut bytes = 0;
    for request in requests {
        let size = request.wire_bytes();
        match frames.last_mut() {
            Some(frame) if frame.len() < FORWARD_ITEMS_MAX && bytes + size <= FORWARD_BYTES_MAX => {
                bytes += size;
                frame.push(request);
            }
            _ => {
                bytes = size;
                frames.push(vec![request]);
            }
        }
    }
    frames
}

impl QueuedRequest {
    /// Whether the request is to be forwarded again: after `pause_ms`, and then each time after as long as it has
    /// waited since it was first forwarded.
    pub(super) fn is_due_again(&self, now_ms: u64, pause_ms: u64) -> bool {
        let waited_ms = self.sent_ms.saturating_sub(self.forwarded_ms.unwrap_or(self.sent_ms));
        now_ms >= self.sent_ms + waited_ms.max(pause_ms)
    }
}

impl RequestQueue {
    /// Whether a client's request is to be forwarded, given the outcome of offering it to this queue. A request that
    /// its client sends again is forwarded again if that was last done `pause_ms` ago or earlier.
    pub fn forwards(
        &mut self,
        request: &SignedRequest,
        offered: Offered,
        now_ms: u64,
        pause_ms: u64,
    ) -> bool {
        let is_small = Size::of(request) == Size::Small;
        match offered {
            Offered::New => {
                self.forwarded(request, now_ms);
                is_small
            }
            Offered::Known => is_small && self.forward_again(request, now_ms, pause_ms),
            Offered::Full | Offered::Refused => false,
        }
    }

    /// Queues the requests that a peer forwards. Returns whether there was room for all.
    pub(crate) fn offer_forwarded(
        &mut self,
        from: ReplicaId,
        requests: Vec<Arc<SignedRequest>>,
        clock_ms: u64,
    ) -> bool {
        let mut had_room = true;
        for request in requests {
            had_room &= self.offer(request, Origin::Forwarded(from), clock_ms) != Offered::Full;
        }
        had_room
    }

    /// The small pending requests of this replica's own clients, in order of arrival. They count as forwarded at `now_ms`,
    /// and the large ones begin to wait for their reminders.
    pub fn due_to_forward(&mut self, now_ms: u64) -> Vec<Arc<SignedRequest>> {
        self.reminder = None;
        let mut requests = self.forward_where(now_ms, |pending| {
            pending.forwarded_ms = None;
            true
        });
        requests.retain(|request| Size::of(request) == Size::Small);
        requests
    }

    /// As [`Self::due_to_forward`], but only the requests that were last forwarded `pause_ms` ago or earlier: they may have
    /// been lost. The pause doubles each time.
    pub(crate) fn due_to_forward_again(
        &mut self,
        now_ms: u64,
        pause_ms: u64,
    ) -> Vec<Arc<SignedRequest>> {
        self.forward_where(now_ms, |it| {
            it.size() == Size::Small && it.is_due_again(now_ms, pause_ms)
        })
    }

    /// How long a slow link takes for all pending requests of this replica's own clients, milliseconds: once when they
    /// are forwarded, and once when they come back in batches.
    #[must_use]
    pub fn slow_link_ms(&self) -> u64 {
        slow_link_ms(2 * self.usage.get(&Origin::Direct).map_or(0, |usage| usage.bytes))
    }

    fn forward_where(
        &mut self,
        now_ms: u64,
        due: impl Fn(&mut QueuedRequest) -> bool,
    ) -> Vec<Arc<SignedRequest>> {
        let mut all: Vec<(u64, Arc<SignedRequest>)> = Vec::new();
        for lane in self.lanes.values_mut() {
            for pending in lane.pending.values_mut() {
                if pending.origin == Origin::Direct && due(pending) {
                    pending.forwarded_ms.get_or_insert(now_ms);
                    pending.sent_ms = now_ms;
                    all.push((pending.arrival, Arc::clone(&pending.request)));
                }
            }
        }
        all.sort_by_key(|(arrival, _)| *arrival);
        all.into_iter().map(|(_, request)| request).collect()
    }

    /// The small requests of which the primary is to be reminded: each client's oldest one, unless a batch that this replica
    /// has seen holds it. The first reminder is due when the request has been the oldest for `pause_ms`, each further
    /// one when it has waited twice as long.
    pub fn due_to_remind(
        &mut self,
        clock_ms: u64,
        now_ms: u64,
        pause_ms: u64,
    ) -> Vec<Arc<SignedRequest>> {
        let pause =
            |pending: &QueuedRequest| (pending.origin == Origin::Direct).then_some(pause_ms);
        self.oldest_due(clock_ms, now_ms, pause)
    }

    /// As [`Self::due_to_remind`], where every replica proposes and so all of them are told. That includes forwarded
    /// requests, which a liar may have sent to this replica alone.
    pub(crate) fn due_to_spread(&mut self, now_ms: u64, pause_ms: u64) -> Vec<Arc<SignedRequest>> {
        self.oldest_due(now_ms, now_ms, |_| Some(pause_ms))
    }

    /// Whether this request was lately decided above a height. A peer at that height could not know it.
    #[must_use]
    pub(crate) fn was_decided_above(&self, request: &SignedRequest, height: Sequence) -> bool {
        self.decided.get(&request.digest()).is_some_and(|decided| decided > height)
    }

    /// Each client's oldest request, if it is small, not proposed, and has waited for its pause.
    fn oldest_due(
        &mut self,
        clock_ms: u64,
        now_ms: u64,
        pause_ms: impl Fn(&QueuedRequest) -> Option<u64>,
    ) -> Vec<Arc<SignedRequest>> {
        let mut all = Vec::new();
        for lane in self.lanes.values_mut() {
            let waited = clock_ms.saturating_sub(lane.since_ms);
            if let Some(pending) = lane.oldest().and_then(|key| lane.pending.get_mut(&key))
                && pending.size() == Size::Small
                && !pending.proposed
                && let Some(pause_ms) = pause_ms(pending)
                && waited >= pause_ms
                && now_ms.saturating_sub(pending.sent_ms) >= pause_ms.max(waited / 2)
            {
                reached!("a primary is reminded of a request");
                pending.sent_ms = now_ms;
                all.push(Arc::clone(&pending.request));
            }
        }
        all
    }

    /// Notes that a request was forwarded at `now_ms`.
    fn forwarded(&mut self, request: &SignedRequest, now_ms: u64) {
        if let Some(pending) = self.pending_mut(request) {
            pending.forwarded_ms = Some(now_ms);
            pending.sent_ms = now_ms;
        }
    }

    /// Whether to forward a request again because its client sent it again: the earlier message may have been lost.
    fn forward_again(&mut self, request: &SignedRequest, now_ms: u64, pause_ms: u64) -> bool {
        let Some(pending) = self.pending_mut(request) else { return false };
        let due = pending.origin == Origin::Direct && pending.is_due_again(now_ms, pause_ms);
        if due {
            reached!("a request is forwarded again because its client asks again");
            pending.sent_ms = now_ms;
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::sized_request;
    use super::*;

    #[test]
    fn a_forward_holds_no_more_than_its_receiver_takes() {
        let sizes = |requests: Vec<Arc<SignedRequest>>| -> Vec<usize> {
            frames(requests).iter().map(Vec::len).collect()
        };
        assert!(sizes(Vec::new()).is_empty());
        assert_eq!(
            sizes((1..=2_050).map(|number| sized_request(number, 1)).collect()),
            [1024, 1024, 2]
        );
        let large = (1..=10).map(|number| sized_request(number, FORWARD_BYTES_MAX / 4)).collect();
        assert_eq!(sizes(large), [3, 3, 3, 1], "each is a little larger than a quarter");
    }
}
