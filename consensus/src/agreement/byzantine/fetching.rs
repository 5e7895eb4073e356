//! Fetches large messages: a batch that votes name, and decided batches.
//!
//! A replica asks for a batch by its digest, first the peers that voted for it, with at most one such fetch per peer
//! under way. Decided batches come in runs from the ledger of one peer at a time, each with its commit certificate,
//! usable in any view and at any height.

use super::catch_up::{DecidedFetch, Peer, STALLED_MS};
use super::certificate::{CommitCertificate, Statement};
use super::message::{Decided, Message, Report};
use super::{BODIES_AHEAD, Pbft, log};
use crate::agreement::engine::{Committed, Effect, RUN_BLOCKS, RUN_BYTES, Reject, To};
use crate::common::message::Batch;
use crate::common::types::{ReplicaId, Sequence};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An unanswered fetch is tried with the next peer after this. Milliseconds.
const FETCH_MS: u64 = 400;
/// A run of decided batches that had begun has ended when no further one came for this time. Milliseconds.
const RUN_ENDS_MS: u64 = 100;
/// A supplied run holds at most so many batches, after which the next is asked for at once.
const RUN_MAX: u64 = RUN_BLOCKS as u64;
/// A run that takes longer goes on with the next peer. Milliseconds.
const RUN_MS: u64 = 2_000;
/// A peer that sent batches this many times more slowly than the quickest one is not asked for a while. Otherwise a
/// faulty one could take most of the time of a replica that catches up, and the cluster may need that replica.
const SLOW_FACTOR: u64 = 4;
/// The time after which a slow peer is asked again. Milliseconds.
const SLOW_PEER_MS: u64 = 10_000;
/// A peer that asks for decided batches is answered at most this often. Milliseconds.
const SUPPLY_MS: u64 = 20;

impl Pbft {
    // ---- one missing batch -----------------------------------------------------------------

    /// Wants the batch of a slot once f+1 PREPAREs or COMMITs, a certificate or a NEW-VIEW name it.
    pub(super) fn want_body(&mut self, sequence: Sequence) {
        let f_plus_one = self.sizes().f_plus_one();
        let Some(instance) = self.log.get(&sequence) else { return };
        let named = if let Some(decision) = instance.decision() {
            (sequence > self.delivered && instance.body(&decision).is_none()).then_some(decision)
        } else if let Some(digest) = instance.proposed() {
            (!instance.holds(&digest)).then_some(digest)
        } else {
            let by_commits = || log::named_by(&instance.commits, f_plus_one);
            let named = log::named_by(&instance.prepares, f_plus_one).or_else(by_commits);
            named.filter(|digest| !instance.holds(digest))
        };
        if let Some(digest) = named
            && sequence <= self.decided_through.plus(self.limits.window)
        {
            self.want(sequence, digest);
        }
    }

    pub(super) fn want(&mut self, sequence: Sequence, digest: Digest) {
        let instance = self.log.entry(sequence).or_default();
        if instance.wanted != Some(digest) {
            instance.wanted = Some(digest);
            self.catch_up.wants.insert(sequence, 0);
            self.fetch_bodies();
        }
    }

    /// Asks for missing batches: one per peer at a time, the lowest sequences first, and first the peers that voted for
    /// the batch.
    pub(super) fn fetch_bodies(&mut self) {
        let wants: Vec<(Sequence, usize)> =
            self.catch_up.wants.iter().map(|(sequence, asked)| (*sequence, *asked)).collect();
        for (sequence, asked) in wants {
            let wanted = self.log.get(&sequence).and_then(|instance| instance.wanted);
            let Some(digest) = wanted else {
                self.catch_up.wants.remove(&sequence);
                continue;
            };
            let Some(peer) = self.free_peer(sequence, &digest, asked) else { continue };
            self.catch_up.wants.insert(sequence, asked + 1);
            self.catch_up.peers.entry(peer).or_default().busy_since_ms = Some(self.now_ms);
            self.send_after(To::One(peer), Message::FetchBatch { sequence, digest }, 0);
        }
    }

    fn free_peer(&self, sequence: Sequence, digest: &Digest, asked: usize) -> Option<ReplicaId> {
        let instance = self.log.get(&sequence)?;
        let id = self.id();
        let votes = instance.prepares.iter().chain(&instance.commits);
        let voters: BTreeSet<ReplicaId> =
            votes.filter(|(_, (voted, _))| voted == digest).map(|(voter, _)| *voter).collect();
        let others = self.membership.ids().filter(|peer| !voters.contains(peer));
        let order: Vec<ReplicaId> =
            voters.iter().copied().chain(others).filter(|peer| *peer != id).collect();
        let start = asked % order.len().max(1);
        let mut turns = order[start..].iter().chain(&order[..start]);
        turns
            .find(|peer| {
                let busy = self.catch_up.peers.get(*peer).and_then(|peer| peer.busy_since_ms);
                busy.is_none_or(|since| self.now_ms >= since + FETCH_MS)
            })
            .copied()
    }

    pub(super) fn on_fetch_batch(&mut self, from: ReplicaId, sequence: Sequence, digest: Digest) {
        let body = self.log.get(&sequence).and_then(|it| it.body(&digest)).map(Arc::clone);
        if let Some(batch) = body {
            if self.catch_up.may_serve(from, batch.bytes().len(), self.now_ms) {
                self.send_after(To::One(from), Message::Body { sequence, batch }, 0);
            }
        } else if sequence <= self.executed && sequence.0 > 0 {
            self.catch_up.peers.entry(from).or_default().owed = Some(sequence.minus(1));
        }
    }

    pub(super) fn on_body(&mut self, from: ReplicaId, sequence: Sequence, batch: Arc<Batch>) {
        self.catch_up.peers.entry(from).or_default().busy_since_ms = None;
        let wanted = self.log.get_mut(&sequence).filter(|it| it.wanted == Some(batch.digest()));
        let Some(instance) = wanted else { return self.reject(from, Reject::Known) };
        reached!("a batch is fetched by its digest");
        instance.kept = instance.wanted.take();
        instance.keep(batch);
        self.catch_up.wants.remove(&sequence);
        self.advance(sequence);
        self.due.deliver = true;
        self.due.new_view = true;
        self.fetch_bodies();
    }

    // ---- decided batches -------------------------------------------------------------------

    pub(super) fn on_fetch_decided(&mut self, from: ReplicaId, after: Sequence) {
        if after < self.executed {
            self.catch_up.peers.entry(from).or_default().owed = Some(after);
        }
    }

    pub(super) fn supply(&mut self) {
        let now = self.now_ms;
        for (id, peer) in &mut self.catch_up.peers {
            let due = peer.supplied_ms.is_none_or(|last| now >= last + SUPPLY_MS);
            if due && let Some(after) = peer.owed.take() {
                peer.supplied_ms = Some(now);
                reached!("a laggard is supplied from the ledger");
                self.out.push(Effect::Supply { to: *id, after });
            }
        }
    }

    /// Asks one peer for decided batches while a peer says that it has more.
    pub(super) fn fetch_decided(&mut self) {
        if self.checkpoints.installing() || self.rolled_back_already() {
            return;
        }
        if let Some(fetch) = &self.catch_up.decided {
            // A run ends by its bytes or by its number of batches.
            let begun = fetch.heard_ms > fetch.asked_ms;
            let silence_ms = if begun { RUN_ENDS_MS } else { FETCH_MS };
            let slow = self.now_ms >= fetch.asked_ms + RUN_MS;
            if !slow && self.now_ms < fetch.heard_ms + silence_ms {
                return;
            }
            let from = fetch.from;
            self.end_run();
            // A peer that sent nothing, or too slowly, is not asked again before its next STATUS.
            if (slow || !begun)
                && let Some(peer) = self.catch_up.peers.get_mut(&from)
            {
                peer.report = None;
            }
        }
        let here = self.decided_here();
        if !self.catch_up.has_room(here, self.delivered) {
            // The ledger executes more slowly than batches come.
            return;
        }
        let idle = self.now_ms.saturating_sub(self.checkpoints.delivered_ms) >= STALLED_MS;
        self.ask_next(here, idle);
    }

    /// Ends the run that is under way, and notes how quickly its peer sent it. A run of a few batches may end at once, and
    /// the next one begins with a tick: so a run counts as at least that long.
    fn end_run(&mut self) {
        let Some(fetch) = self.catch_up.decided.take() else { return };
        let took_ms = self.now_ms.saturating_sub(fetch.asked_ms).max(RUN_ENDS_MS);
        if let Some(peer) = self.catch_up.peers.get_mut(&fetch.from) {
            peer.pace = Some((fetch.batches * 1_000 / took_ms, self.now_ms));
            peer.runs_missed = peer.runs_missed.saturating_add(u32::from(fetch.batches == 0));
        }
    }

    /// Asks the next peer in turn, without those that were much slower than the others lately. Peers that are only a
    /// little ahead are asked only if nothing arrives by itself.
    fn ask_next(&mut self, here: Sequence, idle: bool) {
        // A replica with an empty ledger first enters its peers' epoch, where it may learn of a state to fetch instead.
        let is_empty = self.delivered == Sequence(0);
        // It then waits for the certificate of a peer's checkpoint, which that peer sends in reply to its STATUS.
        let interval = self.limits.checkpoint_interval;
        let lacks_certificate =
            is_empty && self.configuration.is_governed() && self.low.0 <= interval;
        let promises = |report: &Report| {
            (report.epoch == self.epoch() || report.epoch > self.epoch() && !is_empty)
                && !(lacks_certificate && report.stable.0 > interval)
                && report.executed > here
                && (idle || report.executed > here.plus(BODIES_AHEAD))
        };
        let promising = self.catch_up.peers.iter();
        let promising = promising.filter(|(_, peer)| peer.report.as_ref().is_some_and(promises));
        let lately = |peer: &Peer| {
            peer.pace.filter(|(_, at)| self.now_ms < at + SLOW_PEER_MS).map(|(pace, _)| pace)
        };
        let best = promising.clone().filter_map(|(_, peer)| lately(peer)).max().unwrap_or(0);
        let peers = promising
            .filter(|(_, peer)| lately(peer).is_none_or(|pace| pace * SLOW_FACTOR >= best))
            .map(|(id, _)| *id);
        let peers: Vec<ReplicaId> = peers.collect();
        if peers.is_empty() {
            return;
        }
        self.catch_up.turn = self.catch_up.turn.wrapping_add(1);
        let from = peers[self.catch_up.turn % peers.len()];
        self.ask_decided(from, here);
    }

    fn ask_decided(&mut self, from: ReplicaId, after: Sequence) {
        reached!("decided batches are asked for");
        self.catch_up.decided = Some(DecidedFetch {
            from,
            after,
            asked_ms: self.now_ms,
            heard_ms: self.now_ms,
            last: after,
            batches: 0,
            bytes: 0,
        });
        self.send_after(To::One(from), Message::FetchDecided { after }, 0);
    }

    pub(super) fn on_decided(&mut self, from: ReplicaId, message: &Decided) {
        let Decided { certificate, batch } = message;
        let Statement { epoch, sequence, digest, .. } = certificate.statement;
        self.catch_up.peers.entry(from).or_default().runs_missed = 0;
        if sequence <= self.delivered {
            return self.reject(from, Reject::Known);
        }
        // Batches that an epoch decided above its end are void. This one may have been decoded before the end was
        // known.
        let void = self.epoch_last().is_some_and(|last| sequence > last);
        if epoch != self.epoch_of(sequence) || epoch == self.epoch() && void {
            return self.reject(from, Reject::Window);
        }
        if let Some(reason) = self.rollback_in_commits(certificate) {
            return self.rolled_back(reason);
        }
        let in_window =
            epoch == self.epoch() && super::log::in_window(sequence, self.low, self.limits.window);
        if in_window && sequence <= self.decided_through.plus(BODIES_AHEAD) {
            let instance = self.log.entry(sequence).or_default();
            match instance.decision() {
                Some(known) if known != digest => {
                    return self.halt(format!("two batches decided at sequence {sequence}"));
                }
                Some(_) => instance.keep(Arc::clone(batch)),
                None => {
                    instance.decided = Some(Arc::new(certificate.clone()));
                    instance.keep(Arc::clone(batch));
                }
            }
            instance.wanted = None;
            self.raise_decided_through();
        } else if !self.catch_up.keep_decided(self.delivered, sequence, certificate, batch) {
            return self.reject(from, Reject::Known);
        }
        self.heard_decided(from, sequence, batch.bytes().len());
        self.due.deliver = true;
        self.due.propose = true;
    }

    /// Notes that a batch of the run arrived. After the last one, the next run is asked for at once.
    fn heard_decided(&mut self, from: ReplicaId, sequence: Sequence, bytes: usize) {
        let now = self.now_ms;
        let Some(fetch) = self.catch_up.decided.as_mut().filter(|it| it.from == from) else {
            return;
        };
        fetch.heard_ms = now;
        if sequence > fetch.last {
            fetch.last = sequence;
            fetch.batches += 1;
            fetch.bytes += bytes;
        }
        let is_whole = sequence >= fetch.after.plus(RUN_MAX) || fetch.bytes >= RUN_BYTES;
        let promised = self.catch_up.peers.get(&from).and_then(|peer| peer.report.as_ref());
        let promised = promised.map_or(Sequence(0), |report| report.executed);
        if sequence < promised && !is_whole {
            return;
        }
        self.end_run();
        let here = self.decided_here();
        if sequence < promised && self.catch_up.has_room(here, self.delivered) {
            self.ask_next(here, true);
        }
    }

    pub(super) fn take_backlog(&mut self, sequence: Sequence) -> Option<Committed> {
        let committed = self.catch_up.backlog.remove(&sequence)?;
        reached!("a decided batch waited for its turn");
        self.catch_up.backlog_bytes -= committed.batch.bytes().len();
        Some(committed)
    }

    /// Finds in a certificate a COMMIT of this replica for which its journal does not account.
    fn rollback_in_commits(&self, certificate: &CommitCertificate) -> Option<String> {
        let id = self.id();
        let own = certificate.commits.iter().any(|(signer, _)| *signer == id);
        (own && self.lacks_commit(&certificate.statement)).then(|| {
            format!("a certificate holds our COMMIT of {}, our journal not", certificate.statement)
        })
    }
}
