//! A reader against four scripted voters.

use super::*;
use conclave_protocol::frames::page_wire::PageResult;
use conclave_protocol::frames::read_batch::ReadResult;
use conclave_protocol::kv::call::{self, KeyRange};
use conclave_protocol::outcome::State;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Sequence, Timestamp};
use conclave_protocol::{fixture, wire};

const TIMEOUT_MS: u64 = 1000;
const LATEST_MS: u64 = 5000;
const FUTURE: u64 = 1 << 62;

struct Client {
    reader: PageReader<()>,
    now_ms: u64,
    /// The latest question to each voter that has not replied to it.
    questions: BTreeMap<u16, Question>,
    /// `Some(None)` if the read is unproven.
    ended: Option<Option<Result<Paged, CallError>>>,
}

fn voters(count: usize) -> Arc<MemberKeys> {
    let members = fixture::genesis().membership.members[..count].to_vec();
    Arc::new(MemberKeys::new(members, Faults::Byzantine).unwrap())
}

fn tip(revision: u64) -> Tip {
    Tip { height: Sequence(revision), revision: Revision(revision), compacted: Revision(1) }
}

/// A page that is told from others by its count, and is valid at these revisions.
fn page(count: u64, since: u64, revision: u64) -> PageResult {
    let content = ReadResult::Whole(wire::encode(&Page { count, ..Page::default() }));
    PageResult::Page { since: Revision(since), revision: Revision(revision), content }
}

fn query(revision: Option<u64>) -> PageQuery {
    let range = call::Range { revision: revision.map(Revision), ..call::Range::new(KeyRange::ALL) };
    PageQuery::first(&range)
}

impl Client {
    fn reading(freshness: Freshness, revision: Option<u64>) -> Self {
        let mut reader = PageReader::new(voters(4), TIMEOUT_MS, 0);
        (0..4).for_each(|id| reader.set_reach(ReplicaId(id), Reach::Ready, 0));
        let mut client = Self { reader, now_ms: 0, questions: BTreeMap::new(), ended: None };
        client.read(freshness, revision);
        client
    }

    fn current() -> Self {
        Self::reading(Freshness::Linearizable, None)
    }

    fn read(&mut self, freshness: Freshness, revision: Option<u64>) {
        self.ended = None;
        self.reader.read((), query(revision), freshness, LATEST_MS);
        self.poll();
    }

    fn poll(&mut self) {
        self.reader.flush(self.now_ms);
        while let Some(event) = self.reader.poll() {
            match event {
                PageEvent::Ask(voter, question) => drop(self.questions.insert(voter.0, question)),
                PageEvent::Done((), outcome) => self.ended = Some(Some(outcome)),
                PageEvent::Unproven(()) => self.ended = Some(None),
            }
        }
    }

    fn batch(&self, voter: u16) -> PageBatch {
        PageBatch::decode(&self.questions[&voter].operations).unwrap()
    }

    fn reply_with(&mut self, voter: u16, tip: Tip, mut result: PageResult) {
        let PageBatch { digests, queries } = self.batch(voter);
        if let (true, PageResult::Page { content, .. }) = (digests, &mut result) {
            *content = ReadResult::Digest(content.digest());
        }
        let results = vec![(queries[0].0, result)];
        let answer = PageReply { members: voters(4).digest(), tip, results }.encode();
        let found =
            ReadOutcome::State(State { height: tip.height, timestamp: Timestamp(0), answer });
        let token = self.questions.remove(&voter).unwrap().token;
        self.reader.on_answer(ReplicaId(voter), ReadAnswer { token, found }, self.now_ms);
        self.poll();
    }

    fn reply(&mut self, voter: u16, revision: u64, result: PageResult) {
        self.reply_with(voter, tip(revision), result);
    }

    /// Replies as a correct voter at this revision does, if the page counts the revision that is read.
    fn reply_truly(&mut self, voter: u16, current: u64) {
        let read = self.batch(voter).queries[0].1.revision.map_or(current, |it| it.0);
        let result = if read > current { PageResult::Behind } else { page(read, read, read) };
        self.reply(voter, current, result);
    }

    fn disconnect(&mut self, voter: u16) {
        self.reader.set_reach(ReplicaId(voter), Reach::Unavailable, self.now_ms);
        self.poll();
    }

    fn tick(&mut self) {
        self.now_ms = self.reader.next_tick_ms().unwrap();
        self.reader.on_tick(self.now_ms);
        self.poll();
    }

    /// The revision of the tip, the revision that was read, and the page's count.
    fn found(&self) -> Option<(u64, u64, u64)> {
        let Paged { tip, revision, page } = self.ended.clone()?.unwrap().unwrap();
        Some((tip.revision.0, revision.0, page.count))
    }
}

#[test]
fn a_quiet_store_is_read_in_one_round_once_a_quorum_has_replied() {
    let mut client = Client::current();
    let digests: Vec<bool> = (0..4).map(|voter| client.batch(voter).digests).collect();
    assert_eq!(digests, [false, true, true, true]);
    client.reply_truly(0, 5);
    client.reply_truly(1, 5);
    assert_eq!(client.found(), None, "a liar and a replica that lags may agree");
    client.reply_truly(2, 5);
    assert_eq!(client.found(), Some((5, 5, 5)));
    assert_eq!((client.reader.held(), client.reader.next_tick_ms()), (0, None));
}

#[test]
fn a_key_that_has_not_changed_is_read_in_one_round_although_no_two_tips_are_equal() {
    let mut client = Client::current();
    for (voter, revision) in [(0, 10), (1, 11), (2, 12), (3, 13)] {
        assert_eq!(client.found(), None);
        client.reply(voter, revision, page(7, 3, revision));
    }
    assert_eq!(client.found(), Some((12, 12, 7)));
}

#[test]
fn a_write_that_one_of_the_quorum_knows_is_not_missed() {
    let mut client = Client::current();
    client.disconnect(3);
    for (voter, revision) in [(0, 5), (1, 5), (2, 6)] {
        client.reply_truly(voter, revision);
    }
    assert_eq!(client.found(), None);
    assert_eq!(client.batch(0).queries[0].1.revision, Some(Revision(6)));
    client.reply_truly(0, 9);
    assert_eq!(client.found(), Some((6, 6, 6)));
}

#[test]
fn a_future_tip_is_outvoted_or_leaves_the_read_to_an_ordered_barrier() {
    let mut client = Client::current();
    client.reply(1, FUTURE, page(5, 0, FUTURE));
    [0, 2, 3].into_iter().for_each(|voter| client.reply_truly(voter, 5));
    assert_eq!(client.found(), Some((5, 5, 5)));

    let mut client = Client::current();
    client.disconnect(3);
    for _ in 0..ROUNDS_MAX {
        client.reply(1, FUTURE, page(5, 0, FUTURE));
        [0, 2].into_iter().for_each(|voter| client.reply_truly(voter, 5));
    }
    assert_eq!((client.ended, client.now_ms), (Some(None), 0));
}

#[test]
fn a_forged_page_is_replaced_by_that_of_another_voter() {
    let mut client = Client::current();
    client.reply(0, 5, page(666, 5, 5));
    (1..4).for_each(|voter| client.reply_truly(voter, 5));
    assert_eq!(client.found(), None);
    assert!(client.batch(0).digests && !client.batch(1).digests);
    client.reply_truly(1, 5);
    assert_eq!(client.found(), Some((5, 5, 5)));
}

#[test]
fn a_silent_voter_delays_one_read_briefly_and_the_next_one_not_at_all() {
    let mut client = Client::current();
    (0..3).for_each(|voter| client.reply_truly(voter, 5 + u64::from(voter)));
    client.tick();
    assert!(client.now_ms < TIMEOUT_MS / 40);
    client.reply_truly(0, 8);
    assert_eq!(client.found(), Some((7, 7, 7)));

    client.read(Freshness::Linearizable, None);
    (0..3).for_each(|voter| client.reply_truly(voter, 8 + u64::from(voter)));
    client.reply_truly(0, 10);
    assert_eq!(client.found(), Some((10, 10, 10)));
}

#[test]
fn a_revision_is_refused_only_by_a_proven_tip() {
    let outcome = |revision, tips: [Tip; 4]| {
        let mut client = Client::reading(Freshness::Linearizable, Some(revision));
        for (voter, tip) in (0..).zip(tips) {
            client.reply_with(voter, tip, page(1, revision, revision));
        }
        client.ended.unwrap().unwrap().map(|paged| paged.tip.revision.0)
    };
    let compacted = Tip { compacted: Revision(4), ..tip(5) };
    assert_eq!(outcome(3, [compacted, tip(5), tip(5), tip(5)]), Ok(5));
    assert_eq!(outcome(5, [tip(1), tip(1), tip(5), tip(5)]), Ok(5));
    assert_eq!(
        outcome(3, [tip(5), tip(5), compacted, compacted]),
        Err(CallError::Compacted { oldest: Revision(4) })
    );
    assert_eq!(
        outcome(6, [tip(FUTURE), tip(5), tip(5), tip(5)]),
        Err(CallError::FutureRevision { current: Revision(5) })
    );
}

#[test]
fn replicas_that_lack_the_changes_make_a_revision_compacted_only_if_no_others_can_prove_it() {
    let mut client = Client::reading(Freshness::Decided, Some(3));
    for _ in 0..2 * ROUNDS_MAX {
        (2..4).for_each(|voter| client.reply(voter, 5, PageResult::Dropped));
        client.reply_truly(0, 5);
        client.reply_truly(1, 2);
        if client.questions.is_empty() {
            client.tick();
        }
    }
    client.reply_truly(1, 3);
    assert_eq!(client.found(), Some((5, 3, 3)));

    let mut client = Client::reading(Freshness::Decided, Some(3));
    client.disconnect(1);
    for _ in 0..ROUNDS_MAX {
        (2..4).for_each(|voter| client.reply(voter, 5, PageResult::Dropped));
        client.reply_truly(0, 5);
    }
    assert_eq!(client.ended, Some(Some(Err(CallError::Compacted { oldest: Revision(5) }))));
}

#[test]
fn a_liar_cannot_make_a_revision_compacted_while_a_correct_voter_lags() {
    let mut client = Client::reading(Freshness::Decided, Some(3));
    client.disconnect(3);
    for _ in 0..2 * ROUNDS_BEHIND_MAX {
        client.reply(2, 5, PageResult::Dropped);
        client.reply_truly(0, 5);
        client.reply_truly(1, 2);
        assert_eq!(client.ended, None);
        if !client.questions.contains_key(&0) {
            client.tick();
        }
    }
    client.reply_truly(1, 3);
    assert_eq!(client.found(), Some((5, 3, 3)));
}

#[test]
fn without_a_quorum_only_a_stale_read_succeeds() {
    let mut client = Client::current();
    (2..4).for_each(|voter| client.disconnect(voter));
    (0..2).for_each(|voter| client.reply_truly(voter, 5));
    assert_eq!(client.ended, Some(None));
    client.read(Freshness::Stale, None);
    for _ in 0..2 {
        client.reply_truly(1, 4);
        client.reply_truly(0, 5);
    }
    assert_eq!(client.found(), Some((4, 4, 4)));
}

#[test]
fn a_read_starts_again_with_new_voters_and_counts_no_state_of_the_former_ones() {
    let mut client = Client::current();
    (0..2).for_each(|voter| client.reply_truly(voter, 5));
    client.reader.set_members(&voters(3));
    (0..3).for_each(|id| client.reader.set_reach(ReplicaId(id), Reach::Ready, 0));
    client.poll();
    (0..3).for_each(|voter| client.reply_truly(voter, 5));
    assert_eq!(client.ended, Some(None));
}

#[test]
fn a_read_that_gets_no_reply_ends_in_time() {
    for (freshness, ended_ms) in
        [(Freshness::Linearizable, 2 * TIMEOUT_MS), (Freshness::Stale, LATEST_MS)]
    {
        let mut client = Client::reading(freshness, None);
        while client.ended.is_none() {
            client.tick();
        }
        assert_eq!((client.ended, client.now_ms), (Some(None), ended_ms));
    }
    let mut client = Client::current();
    client.reader.read((), PageQuery::barrier(), Freshness::Linearizable, LATEST_MS);
    client.poll();
    assert_eq!(client.reader.next_tick_ms(), Some(TIMEOUT_MS / 4), "a barrier needs no scan");
}

#[test]
fn a_trusted_replica_that_is_behind_refuses_only_a_revision_that_may_not_exist() {
    let behind = |freshness| {
        let results = vec![(0, PageResult::Behind)];
        let reply = PageReply { members: voters(4).digest(), tip: tip(5), results };
        trust(query(Some(6)), freshness, reply)
    };
    let future = Some(Err(CallError::FutureRevision { current: Revision(5) }));
    assert_eq!(behind(Freshness::Linearizable), future);
    assert_eq!(behind(Freshness::Stale), future);
    assert_eq!(behind(Freshness::Decided), None);
}
