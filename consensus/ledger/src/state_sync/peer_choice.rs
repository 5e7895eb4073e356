//! Choosing the peers that are asked for missing parts, and how long to wait for them.
//!
//! All peers are asked in turn. A peer that does not answer in time is left alone for as long as it had to answer, and
//! other peers are asked for the parts. Its answer is still accepted: on a slow link all answers may be late, and each
//! of them tells how long the peer needs ([`ResponseTimeout`](super::response_timeout::ResponseTimeout)). A peer that
//! has nothing else to send is asked for the parts that another one is slow to send, so that no peer can hold up the
//! end of a transfer. A peer that sent a part that is not certified is not asked again in this transfer.

use super::in_flight::{FLIGHTS_MAX, LATE_MAX, PendingRequest};
use super::missing_parts::{StateSync, SyncAction};
use super::request::next_request;
use super::task::MissingPart;
use conclave_crypto::reached;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeSet;

/// An answer that is late for longer than this is not expected any more.
const LATE_MS_MAX: u64 = 60_000;

/// A peer that does not have this state is asked again after this. It may have the state soon, when its own checkpoint
/// has become stable.
const UNAVAILABLE_MS: u64 = 1_000;

/// A peer that has used up its rate is asked again after this.
const BUSY_MS: u64 = 250;

impl StateSync {
    /// Adds a peer that has connected.
    pub fn add_peer(&mut self, peer: ReplicaId) {
        let peer = self.peers.entry(peer).or_default();
        peer.rest_until_ms = 0;
        peer.timeout.connected();
        self.hope_again();
    }

    /// Removes a peer that has disconnected. Other peers are asked for the parts that it did not deliver.
    pub fn remove_peer(&mut self, peer: ReplicaId) {
        let lost: Vec<u64> =
            self.flights.iter().filter(|(_, f)| f.peer == peer).map(|(id, _)| *id).collect();
        for id in lost {
            self.requeue(id);
        }
        self.late.retain(|_, request| request.peer != peer);
        // A faulty peer stays known, or it could come back as a new one.
        self.peers.retain(|id, known| *id != peer || known.faulty);
    }

    /// Whether the peer owes an answer to this request, in time or late.
    pub(super) fn is_open(&self, id: u64, from: ReplicaId) -> bool {
        let request = self.flights.get(&id).or_else(|| self.late.get(&id));
        request.is_some_and(|request| request.peer == from)
    }

    /// Whether a late answer may still come from a peer that has sent parts of the target.
    pub(super) fn expects_late_answer(&self, now_ms: u64) -> bool {
        self.late.values().any(|request| {
            let served = self.peers.get(&request.peer).is_some_and(|peer| peer.served);
            served && request.is_useful() && now_ms < request.sent_ms.saturating_add(LATE_MS_MAX)
        })
    }

    /// Ends a request whose peer is busy. Other peers are asked at once, and this one after `BUSY_MS`.
    pub(super) fn busy(&mut self, id: u64, from: ReplicaId, now_ms: u64) {
        self.requeue(id);
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.rest_until_ms = now_ms.saturating_add(BUSY_MS);
            peer.busy_since_ms.get_or_insert(now_ms);
        }
    }

    /// Ends a request whose peer does not have the state. Other peers are asked at once.
    pub(super) fn unavailable(&mut self, id: u64, from: ReplicaId, now_ms: u64) {
        self.requeue(id);
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.unavailable = true;
            peer.rest_until_ms = now_ms.saturating_add(UNAVAILABLE_MS);
        }
    }

    /// Removes a request that is answered, or that its peer cannot answer any more.
    pub(super) fn close(&mut self, id: u64) -> Option<PendingRequest> {
        let Some(request) = self.flights.remove(&id) else { return self.late.remove(&id) };
        if let Some(peer) = self.peers.get_mut(&request.peer) {
            peer.flights = peer.flights.saturating_sub(1);
        }
        Some(request)
    }

    /// Ends a request without an answer: its parts are to be asked for again.
    pub(super) fn requeue(&mut self, id: u64) {
        if let Some(request) = self.close(id).filter(|request| !request.shared) {
            self.remote.extend(request.tasks.into_iter().flatten());
        }
    }

    /// Removes parts that have arrived from the queue and from all other requests. `shared` tells whether their own
    /// request was shared.
    pub(super) fn settle<'a>(
        &mut self,
        shared: bool,
        parts: impl Iterator<Item = &'a MissingPart>,
    ) {
        // Of all copies of a part, only the newest is not in a shared request.
        if !shared && !self.flights.values().chain(self.late.values()).any(|it| it.shared) {
            return;
        }
        let arrived: BTreeSet<_> = parts.map(MissingPart::id).collect();
        self.remote.retain(|other| !arrived.contains(&other.id()));
        for request in self.flights.values_mut().chain(self.late.values_mut()) {
            for slot in &mut request.tasks {
                slot.take_if(|other| arrived.contains(&other.id()));
            }
        }
    }

    pub(super) fn time_out(&mut self, now_ms: u64) {
        let due = |request: &PendingRequest| request.due_ms <= now_ms;
        let late: Vec<u64> =
            self.flights.iter().filter(|(_, it)| due(it)).map(|(id, _)| *id).collect();
        for id in late {
            let Some(mut request) = self.close(id) else { continue };
            if !request.shared {
                // They are asked for after all other parts, since they may still arrive.
                self.remote.splice(0..0, request.share());
            }
            if let Some(peer) = self.peers.get_mut(&request.peer) {
                peer.rest_until_ms = now_ms.saturating_add(peer.timeout.wait_ms());
                peer.timeout.missed();
            }
            self.late.insert(id, request);
        }
        while self.late.len() > LATE_MAX {
            self.late.pop_first();
        }
    }

    pub(super) fn ask(&mut self, now_ms: u64, actions: &mut Vec<SyncAction>) {
        // If no peer serves this target, nothing is asked until there is a newer one or a peer connects.
        while !self.starved && self.flights.len() < FLIGHTS_MAX {
            // Takes the peer with the fewest unanswered requests, and among equals the one that was asked longest ago.
            let Some((to, wait_ms)) = self
                .peers
                .iter()
                .filter(|(_, peer)| !peer.faulty && peer.rest_until_ms <= now_ms)
                .filter(|(_, peer)| peer.flights < peer.timeout.flights_max())
                .min_by_key(|(_, peer)| (peer.flights, peer.last_asked))
                .map(|(id, peer)| (*id, peer.timeout.wait_ms()))
            else {
                return;
            };
            if self.remote.is_empty() {
                self.share_slowest(to, wait_ms, now_ms);
            }
            if self.remote.is_empty() {
                return;
            }
            let id = self.next_id;
            self.next_id += 1;
            let peer = self.peers.entry(to).or_default();
            peer.flights += 1;
            peer.last_asked = id;
            let due_ms = now_ms.saturating_add(wait_ms);
            let height = self.target().height();
            let (tasks, message) = next_request(&mut self.remote, id, height);
            let tasks = tasks.into_iter().map(Some).collect();
            let pending =
                PendingRequest { peer: to, sent_ms: now_ms, due_ms, tasks, shared: false };
            self.flights.insert(id, pending);
            actions.push(SyncAction::Send { to, message });
        }
    }

    /// Queues the parts that another peer has not sent for longer than the idle one is given to answer.
    fn share_slowest(&mut self, idle: ReplicaId, wait_ms: u64, now_ms: u64) {
        let slowest = self.flights.values_mut().find(|request| {
            let slow = now_ms >= request.sent_ms.saturating_add(wait_ms);
            slow && !request.shared && request.peer != idle
        });
        if let Some(request) = slowest {
            reached!("parts that a slow peer holds are asked of an idle one");
            self.remote = request.share();
        }
    }
}
