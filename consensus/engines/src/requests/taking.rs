//! Chooses the requests of a batch.
//!
//! A large request may need several attempts before the timeouts fit it, and small ones must neither share its fate nor
//! starve it. So the sizes take turns to go first: the small ones after a large request was decided or a leader has failed, and
//! the large ones after a small request was decided. Only the first request of a batch may exceed the batch's bytes.

use super::RequestQueue;
use super::share::Route;
use conclave_crypto::{mistake, reached};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::size::Size;
use std::sync::Arc;

/// A batch that is being filled.
struct OpenBatch {
    requests: Vec<Arc<SignedRequest>>,
    items_max: usize,
    bytes_left: usize,
}

impl RequestQueue {
    /// Chooses the requests for one batch and marks them as proposed: one of each client per turn, and at least one if
    /// any may be proposed.
    pub fn take(&mut self, items_max: usize, bytes_max: usize) -> Vec<Arc<SignedRequest>> {
        let mut batch = OpenBatch { requests: Vec::new(), items_max, bytes_left: bytes_max };
        let sizes: &[Size] = if self.holds_large {
            &[Size::Small]
        } else if self.large_first || mistake!("large-requests-always-first") {
            &[Size::Large, Size::Small]
        } else {
            &[Size::Small, Size::Large]
        };
        for size in sizes {
            self.fill(&mut batch, *size);
        }
        batch.requests
    }

    /// Keeps large requests out of batches, or lets them in again.
    pub(crate) fn hold_large(&mut self, holds: bool) {
        self.holds_large = holds;
    }

    /// Whether a batch would get any request.
    pub(crate) fn has_batch(&self) -> bool {
        let mut pending = self.lanes.values().flat_map(|lane| lane.pending.values());
        self.proposable() > 0
            && (!self.holds_large || pending.any(|it| !it.proposed && it.size() == Size::Small))
    }

    fn fill(&mut self, batch: &mut OpenBatch, size: Size) {
        let (share, mut passed_over) = (self.share(), Vec::new());
        while batch.requests.len() < batch.items_max
            && let Some((turn, client)) = self.turns.take(size)
        {
            let Some(lane) = self.lanes.get_mut(&client) else { continue };
            lane.queues[size as usize].turn = None;
            let heads = lane.heads(size);
            let is_within_share = |(key, _): &(_, _)| {
                let route = lane.pending.get(key).map(|pending| Route::of(pending.origin));
                route.is_some_and(|route| lane.proposed[route as usize] < share)
            };
            let Some((key, is_direct)) = heads.into_iter().flatten().find(is_within_share) else {
                passed_over.extend((heads != [None; 2]).then_some((turn, client)));
                continue;
            };
            let Some(pending) = lane.pending.get_mut(&key) else { continue };
            let bytes = pending.request.wire_bytes();
            if !batch.requests.is_empty() && bytes > batch.bytes_left {
                passed_over.push((turn, client));
                break;
            }
            batch.bytes_left = batch.bytes_left.saturating_sub(bytes);
            batch.requests.push(Arc::clone(&pending.request));
            pending.proposed = true;
            lane.proposed[Route::of(pending.origin) as usize] += 1;
            self.unproposed -= 1;
            lane.consume(size, is_direct);
            if !self.turns.is_empty(size)
                && lane.pending.len() > lane.proposed.iter().sum::<usize>()
            {
                reached!("a client's next request waits until others had their turn");
            }
            self.turns.give(size, client, lane);
        }
        for (turn, client) in passed_over {
            if let Some(lane) = self.lanes.get_mut(&client) {
                self.turns.give_back(size, (turn, client), lane);
            }
        }
    }
}
