//! Notices that the ledger went back while a client runs, as it does when all replicas are restored from backups.
//!
//! A restore ends the client's connections. So whenever one ends, [`Continuity`] notes what was proven until then, and
//! compares later replies with that:
//!
//! - While the restored ledger is shorter, a linearizable result lies below the *floor*: the height and the revision
//!   that were proven before its request began. A replica that lags or lies cannot lower such a result.
//! - Once it has grown again, it has another batch at the height of the *landmark*, a recent block that f+1 voters
//!   have named. A correct replica never names another one, so f+1 that do prove the loss.
//!
//! The replies to ordered requests bring landmarks along. A client that only reads or watches has to ask for them.

use conclave_crypto::digest::Digest;
use conclave_protocol::frames::browse_wire::{Frame, Query, Reply, Unavailable};
use conclave_protocol::kv::call::Revision;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeFrom;

/// The tokens of its queries. Others are left to the caller.
pub const TOKENS: RangeFrom<u64> = TIP..;
const TIP: u64 = u64::MAX - 2;
const LANDMARK: u64 = u64::MAX - 1;
const CHECK: u64 = u64::MAX;

/// The least time between two rounds of queries.
const ROUND_MS: u64 = 500;

/// An action that the caller of [`Continuity`] carries out.
#[derive(Debug, PartialEq, Eq)]
pub enum ContinuityAction {
    /// Send this query to this voter, if it is connected.
    Ask(ReplicaId, Frame<Query>),
    /// Send this query to all connected voters.
    AskAll(Frame<Query>),
    /// Make any linearizable read, and report it to [`Continuity::on_result`].
    Read,
}

/// The finding that the ledger has lost blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// A height that was proven before.
    pub proven: Sequence,
    /// The height that showed the loss. It is not the lower one if the ledger has grown again.
    pub found: Sequence,
}

/// Checks that the ledger keeps the blocks that a client has seen. After any call, carry out the actions of [`Self::poll`].
///
/// Memory: a few numbers for each voter. The caller passes on only the replies of present voters.
#[derive(Debug, Default)]
pub struct Continuity {
    f_plus_one: usize,
    /// The highest block that a correct replica has executed.
    reached: Sequence,
    floor: Floor,
    landmark: Option<Landmark>,
    /// The voters that have yet to show a landmark since their connection ended.
    checks: BTreeMap<ReplicaId, (Landmark, ContinuityVerdict)>,
    round: Round,
    loss: Option<Loss>,
    actions: VecDeque<ContinuityAction>,
}

/// No request that begins after `since_ms` may find the ledger below this.
#[derive(Debug, Default)]
struct Floor {
    height: Sequence,
    revision: Revision,
    since_ms: u64,
}

/// A decided batch. Unlike the header's hash, its digest is the same on a replica that computes wrong results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Landmark {
    height: Sequence,
    batch: Digest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ContinuityVerdict {
    Awaited,
    Behind,
    Differs,
}

/// One search for a newer landmark.
#[derive(Debug, Default)]
struct Round {
    began_ms: u64,
    /// The revision that the watches had reached by then.
    revision: Revision,
    tips: BTreeMap<ReplicaId, Sequence>,
    /// The highest block that was asked for.
    asked: Sequence,
    named: BTreeMap<ReplicaId, Landmark>,
}

impl Continuity {
    /// Knows nothing yet. Any `f_plus_one` voters include a correct one.
    #[must_use]
    pub fn new(f_plus_one: usize) -> Self {
        Self { f_plus_one, ..Self::default() }
    }

    /// The loss, once one is proven. It is final.
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        self.loss
    }

    /// Forgets all claims after a change of voters: a liar that has left and one that has joined would be f+1.
    pub(crate) fn on_other_voters(&mut self, f_plus_one: usize, votes: impl Fn(ReplicaId) -> bool) {
        (self.f_plus_one, self.round) = (f_plus_one, Round::default());
        self.checks.retain(|id, _| votes(*id));
        self.checks.values_mut().for_each(|(_, verdict)| *verdict = ContinuityVerdict::Awaited);
    }

    /// Notes the end of a connection. The client's watches have reached `revision`.
    pub fn on_disconnected(&mut self, voter: ReplicaId, revision: Revision, now_ms: u64) {
        if (self.reached, revision) != (self.floor.height, self.floor.revision) {
            self.floor = Floor { height: self.reached, revision, since_ms: now_ms };
        }
        self.checks
            .extend(self.landmark.map(|landmark| (voter, (landmark, ContinuityVerdict::Awaited))));
    }

    /// Notes a new connection.
    pub fn on_connected(&mut self, voter: ReplicaId) {
        if let Some((landmark, _)) = self.checks.get(&voter) {
            self.actions
                .push_back(ContinuityAction::Ask(voter, header_query(CHECK, landmark.height)));
        }
    }

    /// Notes a linearizable result: the ledger has reached `height`, and was no higher than `ceiling` at `began_ms`.
    pub fn on_result(&mut self, began_ms: u64, height: Sequence, ceiling: Sequence) {
        self.reached = self.reached.max(height);
        if began_ms > self.floor.since_ms && ceiling < self.floor.height {
            self.loss.get_or_insert(Loss { proven: self.floor.height, found: ceiling });
        }
    }

    /// Notes the proven block that executed a request.
    pub(crate) fn on_block(&mut self, began_ms: u64, header: &BlockHeader) {
        self.on_result(began_ms, header.height, header.height);
        self.advance(Landmark::of(header));
    }

    /// Notes a linearizable barrier. Watches may have seen revisions whose heights are not known.
    pub fn on_barrier(&mut self, began_ms: u64, height: Sequence, revision: Revision) {
        if began_ms > self.floor.since_ms && revision < self.floor.revision {
            self.loss.get_or_insert(Loss { proven: self.floor.height, found: height });
        }
    }

    /// Handles a voter's reply to a query with one of the [`TOKENS`].
    pub fn on_reply(&mut self, from: ReplicaId, Frame { token, body }: &Frame<Reply>) {
        match (*token, body) {
            (TIP, Reply::Unavailable(Unavailable::Behind(tip))) => self.on_tip(from, *tip),
            (LANDMARK, Reply::Headers(headers)) if !headers.is_empty() => {
                let named = Landmark::of(&headers[0]);
                self.round.named.insert(from, named);
                if self.round.named.values().filter(|it| **it == named).count() >= self.f_plus_one {
                    self.advance(named);
                }
            }
            (CHECK, reply) => self.on_check(from, reply),
            _ => {}
        }
    }

    /// Lets time pass. The client's watches have reached `revision`. A client that learns nothing new asks nothing.
    pub fn on_tick(&mut self, revision: Revision, now_ms: u64) {
        if now_ms < self.round.began_ms + ROUND_MS {
            return;
        }
        if revision > self.round.revision || self.reached > self.landmark_height() {
            // A replica that is asked for a block beyond its ledger names its last one.
            self.actions.push_back(ContinuityAction::AskAll(header_query(TIP, Sequence(u64::MAX))));
        }
        // The replies of the round before still count, since a round trip may take longer than a round.
        let named = std::mem::take(&mut self.round.named);
        self.round = Round { began_ms: now_ms, revision, named, ..Round::default() };
        for voter in Vec::from_iter(self.checks.keys().copied()) {
            self.on_connected(voter);
        }
        // Replicas that are behind prove nothing: after a power failure all execute their journals again.
        if self.count(ContinuityVerdict::Behind) >= self.f_plus_one {
            self.actions.push_back(ContinuityAction::Read);
        }
    }

    /// Returns the next action.
    pub fn poll(&mut self) -> Option<ContinuityAction> {
        self.actions.pop_front()
    }

    fn on_tip(&mut self, from: ReplicaId, tip: Sequence) {
        self.round.tips.entry(from).or_insert(tip);
        let mut tips = Vec::from_iter(self.round.tips.values().copied());
        tips.sort_unstable();
        let Some(&reached) = tips.iter().nth_back(self.f_plus_one.saturating_sub(1)) else {
            return;
        };
        self.reached = self.reached.max(reached);
        if reached > self.round.asked.max(self.landmark_height()) {
            self.round.asked = reached;
            self.actions.push_back(ContinuityAction::AskAll(header_query(LANDMARK, reached)));
        }
    }

    fn on_check(&mut self, from: ReplicaId, reply: &Reply) {
        let Some((landmark, verdict)) = self.checks.get_mut(&from) else { return };
        let Landmark { height, batch } = *landmark;
        let differs = |header: &BlockHeader| header.height == height && header.batch != batch;
        if matches!(reply, Reply::Headers(headers) if headers.iter().any(differs)) {
            *verdict = ContinuityVerdict::Differs;
        } else if matches!(reply, Reply::Unavailable(Unavailable::Behind(_))) {
            *verdict = ContinuityVerdict::Behind;
        } else if matches!(reply, Reply::Headers(_) | Reply::Unavailable(Unavailable::Pruned(_))) {
            self.checks.remove(&from);
        }
        if self.count(ContinuityVerdict::Differs) >= self.f_plus_one {
            self.loss.get_or_insert(Loss { proven: height, found: height });
        }
    }

    fn advance(&mut self, landmark: Landmark) {
        if landmark.height > self.landmark_height() {
            self.landmark = Some(landmark);
        }
    }

    fn landmark_height(&self) -> Sequence {
        self.landmark.map_or(Sequence(0), |landmark| landmark.height)
    }

    fn count(&self, verdict: ContinuityVerdict) -> usize {
        self.checks.values().filter(|(_, found)| *found == verdict).count()
    }
}

impl Landmark {
    fn of(header: &BlockHeader) -> Self {
        Self { height: header.height, batch: header.batch }
    }
}

fn header_query(token: u64, highest: Sequence) -> Frame<Query> {
    Frame { token, body: Query::Headers { highest, limit: 1 } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::fixture::growing::early;

    fn block(height: u64, batch: u8) -> Reply {
        let batch = Digest::from_bytes([batch; 32]);
        Reply::Headers(vec![BlockHeader { batch, ..early(height, 300) }])
    }

    fn behind(tip: u64) -> Reply {
        Reply::Unavailable(Unavailable::Behind(Sequence(tip)))
    }

    fn reply(client: &mut Continuity, voter: u16, token: u64, body: Reply) {
        client.on_reply(ReplicaId(voter), &Frame { token, body });
    }

    /// A client of four voters that learned of block 30 and revision 9 beside the liar 0, and was cut off at 100 ms.
    fn disconnected() -> Continuity {
        let mut client = Continuity::new(2);
        for (voter, height) in [(0, 99), (0, 99), (1, 30), (2, 30)] {
            reply(&mut client, voter, TIP, behind(height));
            reply(&mut client, voter, LANDMARK, block(height, 1));
        }
        (0..4).for_each(|voter| client.on_disconnected(ReplicaId(voter), Revision(9), 100));
        client
    }

    #[test]
    fn only_a_result_below_what_was_proven_before_its_request_is_a_loss() {
        for (began_ms, less, is_loss) in [(101, 0, false), (100, 1, false), (101, 1, true)] {
            let (mut reader, mut watcher) = (disconnected(), disconnected());
            reader.on_result(began_ms, Sequence(0), Sequence(30 - less));
            watcher.on_barrier(began_ms, Sequence(30), Revision(9 - less));
            assert_eq!([reader, watcher].map(|it| it.loss().is_some()), [is_loss; 2]);
        }
    }

    #[test]
    fn replicas_that_lag_cause_only_a_read() {
        let mut client = disconnected();
        (0..4).for_each(|voter| reply(&mut client, voter, CHECK, behind(3)));
        client.on_tick(Revision(9), ROUND_MS);
        assert_eq!((client.loss(), client.actions.back()), (None, Some(&ContinuityAction::Read)));
    }

    #[test]
    fn another_batch_is_a_loss_only_if_f_plus_one_present_voters_name_one() {
        let mut client = disconnected();
        reply(&mut client, 0, CHECK, block(30, 2));
        reply(&mut client, 0, CHECK, block(30, 3));
        reply(&mut client, 1, CHECK, block(30, 1));
        client.on_other_voters(2, |_| true);
        reply(&mut client, 2, CHECK, block(30, 2));
        assert_eq!(client.loss(), None);
        reply(&mut client, 3, CHECK, block(30, 2));
        assert!(client.loss().is_some());
    }
}
