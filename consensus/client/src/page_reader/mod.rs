//! The client's side of reads at a revision: it takes the barrier, and accepts a page when f+1 replicas agree on it.
//!
//! A [`PageReader`] has no clock and no socket. It sends the [queries](conclave_protocol::frames::page_wire) that have gathered to all
//! voters, each of which replies with its tip and a page. One voter sends large pages whole, the others as digests.
//!
//! - The **barrier** is the least tip that a quorum's replies do not exceed. Nothing beyond it was decided when the read
//!   began. It counts only once f+1 voters have reached it, because a liar may name any tip.
//! - A page is accepted if f+1 voters found it at one revision, which for a current read must not be below the barrier.
//!
//! A client's [own replica](conclave_protocol::own_voters) has to be among those f+1. The barrier is then at least its tip, so no
//! collusion can make a read miss what that replica has executed.
//!
//! One round is enough if the store is quiet, or if the query names one key that exists and has not just changed.
//! Otherwise a second round asks for the barrier's revision. A replica cannot be made to wait for a revision, which may
//! be a liar's invention. It need not be: if a correct voter has executed a block, f+1 correct ones have prepared it,
//! and those wait for it as for any linearizable read. If no proof comes, the caller orders an empty call and reads
//! the revision in its reply.
//!
//! Where replicas do not lie, one reply decides: see [`trust`].

mod proof;
#[cfg(test)]
mod tests;

use self::proof::PageProof;
use crate::quorum_reader::BATCH_BYTES_MAX;
use crate::read_voters::{Reach, ReadVoters};
use conclave_crypto::mistake;
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::page_wire::{
    Page, PageBatch, PageQuery, PageReply, QUERIES_MAX, Tip,
};
use conclave_protocol::frames::read_wire::{Consistency, Question, ReadAnswer};
use conclave_protocol::kv::call::{CallError, Revision};
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::own_voters::OwnVoters;
use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The tokens of a reader's questions. Others are left to the caller.
pub const TOKENS: Range<u64> = 1 << 62..1 << 63;

/// The rounds after which a read stops hoping for better replies. In the last one every voter sends whole pages.
const ROUNDS_MAX: u32 = 3;

/// The same, while a voter says that it has not reached the revision yet. It may be needed to outvote a liar.
const ROUNDS_BEHIND_MAX: u32 = 25;

/// How new the state must be at which a read takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It includes all that was decided before the read began.
    Linearizable,
    /// It may be old.
    Stale,
    /// The query names a revision that is known to exist, so replicas that are behind it are waited for.
    Decided,
}

/// A proven page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Paged {
    /// The state at which the read took effect. A correct replica has reached each of its numbers.
    pub tip: Tip,
    /// The revision that the page shows.
    pub revision: Revision,
    /// The page.
    pub page: Page,
}

/// An action that the caller of a [`PageReader`] carries out. `T` identifies a read.
#[derive(Debug, PartialEq, Eq)]
pub enum PageEvent<T> {
    /// Send this question to this voter.
    Ask(ReplicaId, Question),
    /// The read has ended.
    Done(T, Result<Paged, CallError>),
    /// No proof came in time. For a linearizable read, order a barrier and read its revision.
    Unproven(T),
}

/// The outcome of a query by the reply of one replica that is trusted; `None` if it has to be asked again later.
#[must_use]
pub fn trust(
    query: PageQuery,
    freshness: Freshness,
    mut reply: PageReply,
) -> Option<Result<Paged, CallError>> {
    let mut proof = PageProof::new(query, freshness, (1, 1), OwnVoters::default());
    proof.add(ReplicaId(0), reply.tip, reply.results.pop()?.1);
    proof.outcome().or_else(|| proof.refusal().map(Err))
}

/// A client's reads of pages where replicas may lie. After some calls, the caller calls [`Self::flush`] and
/// carries out what [`Self::poll`] returns.
///
/// Memory: for each read, its query and at most one page of each voter. The caller limits the reads.
pub struct PageReader<T> {
    /// The first one that is connected and not slow sends whole pages.
    voters: ReadVoters,
    /// The voters for which a round has waited in vain, and which have not been in time since.
    slow: BTreeSet<ReplicaId>,
    reads: BTreeMap<u64, PageReadInFlight<T>>,
    /// The numbers of the reads that leave with the next flush.
    gathered: Vec<u64>,
    next_number: u64,
    events: VecDeque<PageEvent<T>>,
}

struct PageReadInFlight<T> {
    caller: T,
    proof: PageProof,
    latest_ms: u64,
    /// The rounds that have ended.
    rounds: u32,
    stage: PageReadStage,
}

enum PageReadStage {
    Gathered,
    Asked(Round),
    Paused { until_ms: u64 },
}

struct Round {
    token: u64,
    asked_ms: u64,
    /// The voter that was asked for the whole page.
    source: ReplicaId,
    awaited: Vec<ReplicaId>,
    replies: usize,
    /// Set once a quorum has replied: until then the other voters are waited for.
    grace_until_ms: Option<u64>,
}

impl<T> PageReader<T> {
    /// A reader that is connected to none of these voters yet. `spread` is random, so that clients fetch whole pages
    /// from different voters.
    #[must_use]
    pub fn new(members: Arc<MemberKeys>, view_change_timeout_ms: u64, spread: usize) -> Self {
        Self {
            voters: ReadVoters::new(members, view_change_timeout_ms, spread, TOKENS.start),
            slow: BTreeSet::new(),
            reads: BTreeMap::new(),
            gathered: Vec::new(),
            next_number: 0,
            events: VecDeque::new(),
        }
    }

    /// The number of reads that have not ended.
    #[must_use]
    pub fn held(&self) -> usize {
        self.reads.len()
    }

    /// Whether enough queries have gathered to fill a question.
    #[must_use]
    pub fn has_batch(&self) -> bool {
        self.gathered.len() >= QUERIES_MAX
    }

    /// Takes a new view-change timeout, from which all waits follow.
    pub(crate) fn set_timeout(&mut self, view_change_timeout_ms: u64) {
        self.voters.view_change_timeout_ms = view_change_timeout_ms;
    }

    /// Takes the round-trip time to a quorum.
    pub(crate) fn set_round_trip(&mut self, round_trip_ms: u64) {
        self.voters.round_trip_ms = round_trip_ms;
    }

    /// Takes the newest voters. If they are others, all reads start again: a liar that has left and one that has
    /// joined would be f+1.
    pub fn set_members(&mut self, members: &Arc<MemberKeys>) {
        if members.digest() == self.voters.members().digest() {
            return;
        }
        self.voters.set_members(Arc::clone(members));
        self.slow.clear();
        let sizes = self.sizes();
        for read in self.reads.values_mut() {
            let PageProof { query, freshness, .. } = &read.proof;
            read.proof = PageProof::new(query.clone(), *freshness, sizes, members.own().clone());
            (read.rounds, read.stage) = (0, PageReadStage::Gathered);
        }
        self.gathered = self.reads.keys().copied().collect();
    }

    /// Notes the state of the connection to a voter.
    pub fn set_reach(&mut self, id: ReplicaId, reach: Reach, now_ms: u64) {
        if self.voters.set_reach(id, reach) == Some(Reach::Ready) && reach != Reach::Ready {
            self.stop_awaiting(id, |_| true, now_ms);
        }
    }

    /// Takes a query, which leaves with the next [`Self::flush`]. It ends at `latest_ms` at the latest.
    pub fn read(&mut self, caller: T, query: PageQuery, freshness: Freshness, latest_ms: u64) {
        let proof =
            PageProof::new(query, freshness, self.sizes(), self.voters.members().own().clone());
        let read = PageReadInFlight {
            caller,
            proof,
            latest_ms,
            rounds: 0,
            stage: PageReadStage::Gathered,
        };
        self.reads.insert(self.next_number, read);
        self.gathered.push(self.next_number);
        self.next_number += 1;
    }

    /// Sends the queries that have gathered, as soon as enough voters are connected. A query never joins a question
    /// that has left, whose barrier may lack a write that its caller has seen.
    pub fn flush(&mut self, now_ms: u64) {
        if self.gathered.is_empty() || self.voters.awaits_own() {
            return;
        }
        let (ready, available) = (self.voters.ready().count(), self.voters.available().count());
        let (f_plus_one, quorum) = self.sizes();
        // By whether they are linearizable, and whether all voters send whole pages.
        let mut batches: BTreeMap<(bool, bool), Vec<(u64, PageQuery)>> = BTreeMap::new();
        for number in std::mem::take(&mut self.gathered) {
            let Some(read) = self.reads.get(&number) else { continue };
            let is_linearizable = read.proof.freshness == Freshness::Linearizable;
            if is_linearizable && available < quorum {
                self.give_up(number);
            } else if ready < if is_linearizable { quorum } else { f_plus_one } {
                self.gathered.push(number);
            } else {
                let kind = (is_linearizable, read.rounds + 1 >= ROUNDS_MAX);
                batches.entry(kind).or_default().push((number, read.proof.next_query()));
            }
        }
        for (kind, mut queries) in batches {
            while !queries.is_empty() {
                let mut bytes = 0;
                let fitting = queries.iter().take(QUERIES_MAX).take_while(|(_, query)| {
                    bytes += query.wire_bytes();
                    bytes <= BATCH_BYTES_MAX
                });
                let count = fitting.count().max(1);
                self.ask(queries.drain(..count).collect(), kind, now_ms);
            }
        }
    }

    /// Handles a reply of this authenticated replica. One that comes late for its round still counts.
    pub fn on_answer(&mut self, from: ReplicaId, answer: ReadAnswer, now_ms: u64) {
        if self.voters.members().key(from).is_none() {
            return;
        }
        let reply = match answer.found {
            ReadOutcome::State(state) => PageReply::decode(&state.answer),
            ReadOutcome::Elsewhere { .. } | ReadOutcome::NotReadOnly => None,
        };
        let Some(reply) = reply.filter(|reply| self.is_of_our_voters(reply)) else {
            return self.stop_awaiting(from, |round| round.has(answer.token), now_ms);
        };
        for (number, result) in reply.results {
            let Some(read) = self.reads.get_mut(&number) else { continue };
            read.proof.add(from, reply.tip, result);
            if let PageReadStage::Asked(round) = &mut read.stage
                && round.has(answer.token)
                && round.stop_awaiting(from)
            {
                round.replies += 1;
                self.slow.remove(&from);
            }
            self.review(number, now_ms);
        }
    }

    /// Notes that a connection carried a long transfer at this time. Pages may be part of it or wait behind it.
    pub fn on_long_transfer(&mut self, at_ms: u64) {
        self.voters.on_long_transfer(at_ms);
    }

    /// When [`Self::on_tick`] has something to do.
    #[must_use]
    pub fn next_tick_ms(&self) -> Option<u64> {
        self.reads.values().map(|read| self.due_ms(read)).min()
    }

    /// Ends the rounds and the reads that are overdue.
    pub fn on_tick(&mut self, now_ms: u64) {
        let due = self.reads.iter().filter(|(_, read)| self.due_ms(read) <= now_ms);
        for number in due.map(|(number, _)| *number).collect::<Vec<_>>() {
            let Some(read) = self.reads.get_mut(&number) else { continue };
            match &read.stage {
                _ if read.latest_ms <= now_ms => self.give_up(number),
                PageReadStage::Asked(round) => {
                    self.slow.extend(&round.awaited);
                    self.end_round(number, now_ms);
                }
                PageReadStage::Paused { .. } => {
                    read.stage = PageReadStage::Gathered;
                    self.gathered.push(number);
                }
                PageReadStage::Gathered => {}
            }
        }
        self.gathered.retain(|number| self.reads.contains_key(number));
    }

    /// Ends all reads, and returns their callers.
    pub(crate) fn take_callers(&mut self) -> Vec<T> {
        self.gathered.clear();
        std::mem::take(&mut self.reads).into_values().map(|read| read.caller).collect()
    }

    /// Returns the next action.
    pub fn poll(&mut self) -> Option<PageEvent<T>> {
        self.events.pop_front()
    }

    /// f+1, and the quorum.
    fn sizes(&self) -> (usize, usize) {
        let sizes = self.voters.members().sizes();
        (sizes.f_plus_one(), sizes.quorum())
    }

    /// A quorum of former voters need not share a replica with the quorums that decide now.
    fn is_of_our_voters(&self, reply: &PageReply) -> bool {
        reply.members == self.voters.members().digest() || mistake!("barrier-of-other-voters")
    }

    fn due_ms(&self, read: &PageReadInFlight<T>) -> u64 {
        read.latest_ms.min(match &read.stage {
            PageReadStage::Gathered => u64::MAX,
            PageReadStage::Paused { until_ms } => *until_ms,
            PageReadStage::Asked(round) => {
                // A long scan must not cost a block, nor be asked for again and again while it runs.
                let quarters = if read.proof.query.may_take_long() { 8 } else { 1 };
                let first_ms = self.voters.view_change_timeout_ms.div_ceil(4) * quarters;
                let patience_ms = first_ms << read.rounds.min(4);
                let overdue_ms = self.voters.awaited_since_ms(round.asked_ms) + patience_ms;
                overdue_ms.min(round.grace_until_ms.unwrap_or(u64::MAX))
            }
        })
    }

    fn ask(
        &mut self,
        queries: Vec<(u64, PageQuery)>,
        (is_linearizable, all_whole): (bool, bool),
        now_ms: u64,
    ) {
        let asked: Vec<ReplicaId> = self.voters.ready().collect();
        let Some(source) = asked.iter().copied().min_by_key(|id| self.slow.contains(id)) else {
            return;
        };
        let token = self.voters.take_tokens(QUERIES_MAX);
        for (number, _) in &queries {
            let Some(read) = self.reads.get_mut(number) else { continue };
            read.stage = PageReadStage::Asked(Round {
                token,
                asked_ms: now_ms,
                source,
                awaited: asked.clone(),
                replies: 0,
                grace_until_ms: None,
            });
        }
        let consistency =
            if is_linearizable { Consistency::Linearizable } else { Consistency::Stale };
        let mut batch = PageBatch { digests: false, queries };
        for voter in asked {
            batch.digests = !all_whole && voter != source;
            self.events.push_back(PageEvent::Ask(voter, batch.question(token, consistency)));
        }
    }

    /// Notes that a voter will not reply in these rounds.
    fn stop_awaiting(&mut self, voter: ReplicaId, rounds: impl Fn(&Round) -> bool, now_ms: u64) {
        let mut affected = Vec::new();
        for (number, read) in &mut self.reads {
            if let PageReadStage::Asked(round) = &mut read.stage
                && rounds(round)
                && round.stop_awaiting(voter)
            {
                affected.push(*number);
            }
        }
        affected.into_iter().for_each(|number| self.review(number, now_ms));
    }

    /// Ends a read if its outcome is proven, or its round if further replies are not worth waiting for.
    fn review(&mut self, number: u64, now_ms: u64) {
        let ((_, quorum), pause_ms) = (self.sizes(), self.voters.hedge_ms());
        let Some(read) = self.reads.get_mut(&number) else { return };
        if let Some(outcome) = read.proof.outcome() {
            return self.finish(number, outcome);
        }
        let PageReadStage::Asked(round) = &mut read.stage else { return };
        let is_slow = |id: &ReplicaId| self.slow.contains(id);
        let own = self.voters.members().own();
        let has_enough = round.replies >= quorum
            && own.are_met_by(own.ids().iter().copied().filter(|id| !round.awaited.contains(id)));
        if round.awaited.contains(&round.source) && read.proof.lacks_only_content() {
            round.grace_until_ms = None;
        } else if round.awaited.is_empty() || (has_enough && round.awaited.iter().all(is_slow)) {
            self.end_round(number, now_ms);
        } else if has_enough {
            // The others get as long as these took.
            let wait_ms = now_ms.saturating_sub(round.asked_ms) + pause_ms;
            round.grace_until_ms.get_or_insert(now_ms + wait_ms);
        }
    }

    fn end_round(&mut self, number: u64, now_ms: u64) {
        let until_ms = now_ms + self.voters.hedge_ms();
        let Some(read) = self.reads.get_mut(&number) else { return };
        let PageReadStage::Asked(round) =
            std::mem::replace(&mut read.stage, PageReadStage::Gathered)
        else {
            return;
        };
        if read.proof.lacks_only_content() {
            self.voters.prefer(|voter| voter != round.source);
        }
        read.rounds = read.rounds.saturating_add(1);
        let (is_last, has_quorum) = (read.rounds >= ROUNDS_MAX, read.proof.has_quorum());
        let is_final = is_last
            && (has_quorum || round.awaited.is_empty())
            && (read.rounds >= ROUNDS_BEHIND_MAX || !read.proof.awaits_catching_up());
        if let Some(refusal) = read.proof.refusal().filter(|_| is_final) {
            self.finish(number, Err(refusal));
        } else if read.proof.freshness == Freshness::Linearizable && (is_last || !has_quorum) {
            self.give_up(number);
        } else if is_last {
            read.stage = PageReadStage::Paused { until_ms };
        } else {
            self.gathered.push(number);
        }
    }

    fn finish(&mut self, number: u64, outcome: Result<Paged, CallError>) {
        let read = self.reads.remove(&number);
        self.events.extend(read.map(|read| PageEvent::Done(read.caller, outcome)));
    }

    fn give_up(&mut self, number: u64) {
        let read = self.reads.remove(&number);
        self.events.extend(read.map(|read| PageEvent::Unproven(read.caller)));
    }
}

impl Round {
    /// Whether a reply with this token is a part of the reply to this round's question.
    fn has(&self, token: u64) -> bool {
        (self.token..self.token + QUERIES_MAX as u64).contains(&token)
    }

    /// Returns whether the voter was awaited.
    fn stop_awaiting(&mut self, voter: ReplicaId) -> bool {
        let place = self.awaited.iter().position(|awaited| *awaited == voter);
        place.map(|place| self.awaited.swap_remove(place)).is_some()
    }
}
