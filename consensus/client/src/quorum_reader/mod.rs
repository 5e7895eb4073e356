//! The client's side of quorum reads: linearizable reads without a block, where replicas may lie.
//!
//! A [`QuorumReader`] has no clock and no socket. It sends the reads that have gathered as one
//! [batch](conclave_protocol::frames::read_batch) to a quorum of the voters. One of them returns the results, the others their digests. A
//! result is accepted when a quorum has found the same in a state with these voters, at whatever heights. One correct
//! replica among them had executed every block that was decided before the read began, see `pbft/quorum_read.rs`.
//!
//! If a replica refuses, differs or is late, the other voters are asked as well. No replica is asked twice: a read that
//! gets no quorum is handed back to be ordered, because a key that is written all the time may never look the same at a
//! quorum (Berger, Reiser and Bessani, "Making Reads in BFT State Machine Replication Fast, Linearizable, and Live",
//! SRDS 2021).

pub use super::read_voters::Reach;

use crate::read_tally::{Position, Tally, Vote};
use crate::read_voters::ReadVoters;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::read_batch::{ReadBatch, Results};
use conclave_protocol::frames::read_wire::{Question, ReadAnswer};
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::response_time::ResponseTime;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire::{self, FRAME_BYTES_MAX};
use serde_bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeFrom;
use std::sync::Arc;

/// The most reads in a batch. With larger ones, client and replicas would take turns instead of working side by side.
const BATCH_READS_MAX: usize = 32;

/// The most bytes of a batch of several reads. It fits into a frame under the lowest `request_bytes_max`.
pub(crate) const BATCH_BYTES_MAX: usize = 2_900;

/// The tokens of a reader's questions. Others are left to the caller.
pub const TOKENS: RangeFrom<u64> = 1 << 63..;

/// An action that the caller of a [`QuorumReader`] carries out. `T` identifies a read.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadEvent<T> {
    /// Send this question to this voter.
    Ask(ReplicaId, Question),
    /// A quorum agrees on the result of this read.
    Agreed(T, Agreed),
    /// This read has to be ordered.
    Order(T),
}

/// The result on which a quorum agrees.
#[derive(Debug, PartialEq, Eq)]
pub struct Agreed {
    /// The result, with a height and a time that a correct replica had reached. A liar can make them look older than
    /// the read, but never newer.
    pub state: State,
    /// The highest height that one of the quorum named. No block above it was decided when the read began. A liar can
    /// make it as high as it likes.
    pub ceiling: Sequence,
}

/// A client's quorum reads. After each call, the caller carries out what [`Self::poll`] returns.
///
/// Memory: for each read, its transaction and at most one result of each voter. The caller limits the reads.
pub struct QuorumReader<T> {
    voters: ReadVoters,
    /// Reads that are not sent yet.
    gathered: VecDeque<QuorumReadInFlight<T>>,
    /// The batches in flight, by the token of their first read.
    rounds: BTreeMap<u64, Round<T>>,
    /// How long reads take. One that is overdue counts too, so the next gets twice as long: a dry run cannot be ordered instead.
    response_time: ResponseTime,
    events: VecDeque<ReadEvent<T>>,
}

struct QuorumReadInFlight<T> {
    /// `None` once the read has ended.
    caller: Option<T>,
    transaction: Vec<u8>,
    /// When the read is ordered at the latest.
    latest_ms: u64,
    tally: Tally<Position>,
}

/// A batch in flight.
struct Round<T> {
    reads: Vec<QuorumReadInFlight<T>>,
    /// The earliest `latest_ms` of the reads.
    latest_ms: u64,
    asked: Vec<ReplicaId>,
    /// Voters that were asked and will not reply.
    failed: Vec<ReplicaId>,
    /// Whether the first quorum was not enough.
    asks_all: bool,
    /// When it was sent, or a read last succeeded that the replicas had to serve first.
    since_ms: u64,
    /// Set once a quorum has replied without agreeing: until then the other voters are waited for.
    split_until_ms: Option<u64>,
}

impl<T> QuorumReader<T> {
    /// A reader that is connected to none of these voters yet. `spread` is random, so that clients prefer different
    /// quorums.
    #[must_use]
    pub fn new(members: Arc<MemberKeys>, view_change_timeout_ms: u64, spread: usize) -> Self {
        Self {
            voters: ReadVoters::new(members, view_change_timeout_ms, spread, TOKENS.start),
            gathered: VecDeque::new(),
            rounds: BTreeMap::new(),
            response_time: ResponseTime::default(),
            events: VecDeque::new(),
        }
    }

    /// The voters whose replies count.
    #[must_use]
    pub fn members(&self) -> &MemberKeys {
        self.voters.members()
    }

    /// The reads that are held: those that have not ended, and the others of their batches.
    #[must_use]
    pub fn held(&self) -> usize {
        self.gathered.len() + self.rounds.values().map(|round| round.reads.len()).sum::<usize>()
    }

    /// Takes a new view-change timeout, from which all waits follow.
    pub(crate) fn set_timeout(&mut self, view_change_timeout_ms: u64) {
        self.voters.view_change_timeout_ms = view_change_timeout_ms;
    }

    /// Takes the round-trip time to a quorum.
    pub fn set_round_trip(&mut self, round_trip_ms: u64) {
        self.voters.round_trip_ms = round_trip_ms;
    }

    /// Starts all reads again with other voters, to none of which it is connected yet.
    pub fn set_members(&mut self, members: Arc<MemberKeys>) {
        self.voters.set_members(members);
        let reads = std::mem::take(&mut self.rounds).into_values().flat_map(|round| round.reads);
        let open = reads.filter(|read| read.caller.is_some());
        self.gathered
            .extend(open.map(|read| QuorumReadInFlight { tally: Tally::default(), ..read }));
    }

    /// Notes the state of the connection to a voter.
    pub fn set_reach(&mut self, voter: ReplicaId, reach: Reach) {
        if self.voters.set_reach(voter, reach).is_none_or(|before| before == reach) {
            return;
        }
        for (token, mut round) in std::mem::take(&mut self.rounds) {
            if reach != Reach::Ready && round.awaits(voter) {
                round.fail(voter);
            }
            self.review(token, round);
        }
    }

    /// Takes a transaction that changes nothing. It leaves when a batch is full, or with the next [`Self::flush`]. At
    /// `latest_ms` it is handed back to be ordered, even if it could never be sent.
    pub fn read(&mut self, caller: T, transaction: Vec<u8>, latest_ms: u64, now_ms: u64) {
        let (caller, tally) = (Some(caller), Tally::default());
        self.gathered.push_back(QuorumReadInFlight { caller, transaction, latest_ms, tally });
        if self.gathered.len() >= BATCH_READS_MAX {
            self.flush(now_ms);
        }
    }

    /// Sends the reads that have gathered, as soon as a quorum is connected.
    pub fn flush(&mut self, now_ms: u64) {
        let ready = self.voters.ready().count();
        let own = self.members().own();
        if self.voters.available().count() < self.quorum()
            || !own.are_met_by(self.voters.available())
        {
            let callers = self.gathered.drain(..).filter_map(|read| read.caller);
            self.events.extend(callers.map(ReadEvent::Order));
        }
        while ready >= self.quorum() && !self.voters.awaits_own() && !self.gathered.is_empty() {
            self.send_batch(now_ms);
        }
    }

    /// Handles a reply of this authenticated replica.
    pub fn on_answer(&mut self, from: ReplicaId, answer: ReadAnswer, now_ms: u64) {
        let Some((&token, _)) = self.rounds.range(..=answer.token).next_back() else { return };
        let Some(mut round) = self.rounds.remove(&token) else { return };
        let first = usize::try_from(answer.token - token).unwrap_or(usize::MAX);
        // A reply may come after its batch has ended.
        if first < round.reads.len() && round.awaits(from) {
            match decode(answer.found) {
                None => round.fail(from),
                // Either the replica is behind, or this client is about to learn of new voters.
                Some((_, results)) if !self.is_of_our_voters(&results) => {
                    reached!("a read finds other voters than the client knows");
                    round.asks_all = true;
                }
                Some((state, results)) => {
                    if self.count(&mut round, (from, first), &state, results, now_ms) {
                        self.response_time.record(self.waited_ms(&round, now_ms));
                        round.since_ms = now_ms;
                        self.rounds.range_mut(token..).for_each(|(_, it)| it.since_ms = now_ms);
                    }
                }
            }
        }
        self.review(token, round);
    }

    /// Notes that a connection carried a long transfer at this time. Results may be part of it or wait behind it, and
    /// those of an ordered read would come no sooner.
    pub fn on_long_transfer(&mut self, at_ms: u64) {
        self.voters.on_long_transfer(at_ms);
    }

    /// When [`Self::on_tick`] has something to do.
    #[must_use]
    pub fn next_tick_ms(&self) -> Option<u64> {
        let rounds = self.rounds.values().map(|round| {
            let hedge_ms = round.since_ms + self.voters.hedge_ms();
            self.order_at_ms(round).min(if round.asks_all { u64::MAX } else { hedge_ms })
        });
        rounds.chain(self.gathered.iter().map(|read| read.latest_ms)).min()
    }

    /// Asks all voters for the reads that are late, and gives up those that are overdue.
    pub fn on_tick(&mut self, now_ms: u64) {
        for mut read in std::mem::take(&mut self.gathered) {
            if read.latest_ms <= now_ms {
                self.give_up(&mut read);
            } else {
                self.gathered.push_back(read);
            }
        }
        for (token, mut round) in std::mem::take(&mut self.rounds) {
            round.asks_all |= round.since_ms + self.voters.hedge_ms() <= now_ms;
            if self.order_at_ms(&round) <= now_ms {
                reached!("a quorum read is overdue");
                self.response_time.raise(self.waited_ms(&round, now_ms));
                round.reads.iter_mut().for_each(|read| self.give_up(read));
            }
            self.review(token, round);
        }
    }

    /// Hands back all reads to be ordered.
    pub(crate) fn give_up_all(&mut self) {
        let sent = std::mem::take(&mut self.rounds).into_values().flat_map(|round| round.reads);
        let callers = sent.chain(self.gathered.drain(..)).filter_map(|read| read.caller);
        self.events.extend(callers.map(ReadEvent::Order));
    }

    /// Returns the next action.
    pub fn poll(&mut self) -> Option<ReadEvent<T>> {
        self.events.pop_front()
    }

    fn quorum(&self) -> usize {
        let sizes = self.members().sizes();
        if mistake!("read-quorum-too-small") {
            return sizes.f_plus_one();
        }
        sizes.quorum()
    }

    /// How many of the voters that agree on a result may lie about its height.
    fn false_heights_max(&self) -> usize {
        if mistake!("read-height-of-one-replica") {
            return 0;
        }
        self.members().sizes().f()
    }

    /// A quorum of former voters need not share a replica with the quorums that decide now.
    fn is_of_our_voters(&self, results: &Results) -> bool {
        results.members == self.members().digest() || mistake!("read-of-other-voters-counted")
    }

    /// Replicas may wait for a slot that a new view has dropped, and that only an ordered request fills.
    fn order_at_ms(&self, round: &Round<T>) -> u64 {
        if mistake!("read-waits-for-ever") {
            return u64::from(u32::MAX);
        }
        let timeout_ms = self.voters.view_change_timeout_ms;
        let patience_ms = self.response_time.timeout_ms(timeout_ms / 4, 0, 4 * timeout_ms);
        let overdue_ms = self.voters.awaited_since_ms(round.since_ms) + patience_ms;
        overdue_ms.min(round.latest_ms).min(round.split_until_ms.unwrap_or(u64::MAX))
    }

    fn waited_ms(&self, round: &Round<T>, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.voters.awaited_since_ms(round.since_ms))
    }

    fn send_batch(&mut self, now_ms: u64) {
        let mut bytes = 0;
        let fitting = self.gathered.iter().take(BATCH_READS_MAX).take_while(|read| {
            bytes += size_of::<u64>() + read.transaction.len();
            bytes <= BATCH_BYTES_MAX
        });
        let count = fitting.count().max(1);
        let reads: Vec<QuorumReadInFlight<T>> = self.gathered.drain(..count).collect();
        let mut round = Round {
            latest_ms: reads.iter().map(|read| read.latest_ms).min().unwrap_or(now_ms),
            reads,
            asked: Vec::new(),
            failed: Vec::new(),
            asks_all: false,
            since_ms: now_ms,
            split_until_ms: None,
        };
        let token = self.voters.take_tokens(count);
        self.ask(token, &mut round);
        self.rounds.insert(token, round);
    }

    /// Asks further voters, as far as the round needs them. Fewer than a quorum are asked for digests, so every quorum
    /// has a whole result.
    fn ask(&mut self, token: u64, round: &mut Round<T>) {
        let quorum = self.quorum();
        for voter in self.voters.ready() {
            let is_needed = round.asks_all || round.asked.len() < quorum;
            if is_needed && !round.asked.contains(&voter) {
                let digests = (1..quorum).contains(&round.asked.len());
                let transactions = round.reads.iter().map(|it| Bytes::new(&it.transaction));
                let batch = ReadBatch { digests, transactions: transactions.collect() };
                self.events.push_back(ReadEvent::Ask(voter, batch.question(token)));
                round.asked.push(voter);
            }
        }
    }

    /// Counts a voter's results for the reads from `first` on. Returns whether a read has succeeded.
    fn count(
        &mut self,
        round: &mut Round<T>,
        (from, first): (ReplicaId, usize),
        state: &State,
        results: Results,
        now_ms: u64,
    ) -> bool {
        let (quorum, mut succeeded) = (self.quorum(), false);
        let f = self.false_heights_max();
        for (read, result) in round.reads[first..].iter_mut().zip(results.results) {
            if read.caller.is_none() {
                continue;
            }
            if !read.tally.has(from) {
                let mut vote = Vote::new(from, (state.height, state.timestamp), Some(result));
                if mistake!("read-results-not-compared") {
                    vote.digest = Some(Digest::ZERO);
                }
                read.tally.add(vote);
            }
            if let Some((state, ceiling)) = read.tally.take_agreed(quorum, f, self.members().own())
                && let Some(caller) = read.caller.take()
            {
                reached!("a quorum agrees on a read");
                if round.asks_all {
                    self.prefer(&read.tally);
                }
                self.events.push_back(ReadEvent::Agreed(caller, Agreed { state, ceiling }));
                succeeded = true;
            } else if read.tally.len() >= quorum && read.tally.has_own(self.members().own()) {
                // The others get as long as these took. A silent one must not delay every read of a busy key much.
                let wait_ms = now_ms.saturating_sub(round.since_ms) + self.voters.hedge_ms();
                round.split_until_ms.get_or_insert(now_ms + wait_ms);
                round.asks_all = true;
            }
        }
        succeeded
    }

    /// Gives up the reads that can no longer get a quorum, and keeps the round if any are left.
    fn review(&mut self, token: u64, mut round: Round<T>) {
        for read in round.reads.iter_mut().filter(|read| round.asks_all && read.caller.is_some()) {
            let may_reply =
                |voter: &ReplicaId| !round.failed.contains(voter) && !read.tally.has(*voter);
            let awaited = self.voters.available().filter(may_reply).count();
            if read.tally.majority().count() + awaited < self.quorum() {
                reached!("no quorum can agree on a read");
                self.give_up(read);
            }
        }
        if round.reads.iter().any(|read| read.caller.is_some()) {
            self.ask(token, &mut round);
            self.rounds.insert(token, round);
        }
    }

    fn give_up(&mut self, read: &mut QuorumReadInFlight<T>) {
        if let Some(caller) = read.caller.take() {
            self.prefer(&read.tally);
            self.events.push_back(ReadEvent::Order(caller));
        }
    }

    /// Asks the voters first from now on that agreed with the most others.
    fn prefer(&mut self, tally: &Tally<Position>) {
        let majority: Vec<ReplicaId> = tally.majority().collect();
        self.voters.prefer(|voter| majority.contains(&voter));
    }
}

impl<T> Round<T> {
    fn awaits(&self, voter: ReplicaId) -> bool {
        self.asked.contains(&voter) && !self.failed.contains(&voter)
    }

    fn fail(&mut self, voter: ReplicaId) {
        self.failed.push(voter);
        self.asks_all = true;
    }
}

/// The results in a reply; `None` if it is a refusal or malformed.
fn decode(found: ReadOutcome) -> Option<(State, Results)> {
    let ReadOutcome::State(state) = found else { return None };
    let results = wire::decode(&state.answer, FRAME_BYTES_MAX).ok()?;
    Some((state, results))
}
