//! A client's barriers and pages, one at a time. Where replicas may lie it has a real [`PageReader`], and orders a
//! barrier if that finds no proof. Elsewhere it trusts the leader's reply.

use super::{Connections, judge};
use crate::check::store::{Decided, PAGES};
use crate::fabric::Fabric;
use conclave_consensus::clients::client::page_reader::{
    self, Freshness, PageEvent, PageReader, Paged,
};
use conclave_consensus::clients::client::quorum_reader::Reach;
use conclave_consensus::clients::client::watch::{StreamId, WatchOptions};
use conclave_consensus::clients::frames::page_wire::{PageBatch, PageQuery, PageReply, Tip};
use conclave_consensus::clients::frames::read_wire::{self, Answer, Consistency, Question};
use conclave_consensus::common::epoch_chain::MemberKeys;
use conclave_consensus::common::outcome::Found;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::execution::kv::call::{CallError, KeyRange};
use conclave_crypto::reached;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The reason for a read.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    /// To read all pages of a query.
    List(PageQuery),
    /// To begin a watch.
    Watch(StreamId, WatchOptions),
    /// To request progress.
    Progress(StreamId),
    /// To tell the watches whether their feeds are stuck.
    Stall,
}

/// One client's reads.
pub(super) struct Reads {
    client: u16,
    reader: PageReader<()>,
    /// The reads that have not begun.
    pub waiting: VecDeque<Purpose>,
    reading: Option<Reading>,
    /// The reads that have ended, with the tips at which they took effect.
    pub ended: Vec<(Purpose, Tip)>,
    /// Whether the session has to order a barrier.
    pub needs_barrier: bool,
    /// The last replica whose reply was trusted.
    pub leader: Option<ReplicaId>,
    /// The token of the last read that trusts one replica.
    token: u64,
}

struct Reading {
    purpose: Purpose,
    query: PageQuery,
    freshness: Freshness,
    /// The state that it has to cover.
    began: Decided,
    /// The voters that have replied from a state with the voters that the client knew then.
    replied: BTreeSet<u16>,
    /// When it is next sent, microseconds; `None` while it is in the hands of the reader or the session.
    due: Option<u64>,
}

impl Reads {
    pub(super) fn new(
        fabric: &Fabric,
        client: u16,
        members: &Arc<MemberKeys>,
        spread: usize,
    ) -> Self {
        let timeout_ms = fabric.genesis.limits.view_change_timeout_ms;
        Self {
            client,
            reader: PageReader::new(Arc::clone(members), timeout_ms, spread),
            waiting: VecDeque::new(),
            reading: None,
            ended: Vec::new(),
            needs_barrier: false,
            leader: None,
            token: page_reader::TOKENS.start,
        }
    }

    /// Whether a read is left, beside the barriers that the watches of a quiet store take without end.
    pub(super) fn has_own(&self) -> bool {
        let reading = self.reading.iter().map(|reading| &reading.purpose);
        reading.chain(&self.waiting).any(|purpose| !matches!(purpose, Purpose::Stall))
    }

    /// When it next has something to do, microseconds.
    pub(super) fn due(&self) -> Option<u64> {
        let Some(reading) = &self.reading else { return self.waiting.front().map(|_| 0) };
        reading.due.or(self.reader.next_tick_ms().map(|due_ms| due_ms * 1000))
    }

    /// Handles a reply of an authenticated replica. [`Self::run`] has to follow.
    pub(super) fn on_answer(
        &mut self,
        fabric: &mut Fabric,
        from: u16,
        answer: Answer,
        voters: &MemberKeys,
    ) {
        let reply = match &answer.found {
            Found::State(state) => PageReply::decode(&state.answer),
            _ => None,
        };
        if voters.faults().replicas_may_lie() {
            if let Some(reading) = &mut self.reading
                && reply.is_some_and(|reply| reply.members == voters.digest())
            {
                reading.replied.insert(from);
            }
            self.reader.on_answer(ReplicaId(from), answer, fabric.now_ms());
        } else if let (Some(reading), Some(reply)) = (&self.reading, reply)
            && answer.token == self.token
            && let Some(outcome) =
                page_reader::trust(reading.query.clone(), reading.freshness, reply)
        {
            self.leader = Some(ReplicaId(from));
            self.finish(fabric, &outcome);
        }
    }

    /// Goes on with the read for which a barrier was ordered.
    pub(super) fn on_barrier(&mut self, fabric: &Fabric, tip: Tip) {
        let Some(Reading { purpose, query, .. }) = self.reading.take() else { return };
        reached!("a barrier is ordered");
        let revision = query.revision.unwrap_or(tip.revision);
        if matches!(purpose, Purpose::List(_)) && (tip.compacted..=tip.revision).contains(&revision)
        {
            let query = PageQuery { revision: Some(revision), ..query };
            self.begin(fabric, purpose, query, Freshness::Decided);
        } else {
            self.ended.push((purpose, tip));
        }
    }

    /// Follows the client's voters and connections, and does everything that is due.
    pub(super) fn run(&mut self, fabric: &mut Fabric, connections: &Connections<'_>) {
        let (voters, now_ms) = (connections.voters, fabric.now_ms());
        self.reader.set_members(voters);
        for voter in voters.members() {
            let reach = if connections.has(voter.id) { Reach::Ready } else { Reach::Connecting };
            self.reader.set_reach(voter.id, reach, now_ms);
        }
        self.reader.on_tick(now_ms);
        self.carry_out(fabric, voters);
        if self.reading.is_none()
            && let Some(purpose) = self.waiting.pop_front()
        {
            let query = match &purpose {
                Purpose::List(query) => query.clone(),
                _ => PageQuery::barrier(),
            };
            self.begin(fabric, purpose, query, Freshness::Linearizable);
        }
        self.send(fabric, voters);
        self.reader.flush(now_ms);
        self.carry_out(fabric, voters);
    }

    fn begin(&mut self, fabric: &Fabric, purpose: Purpose, query: PageQuery, freshness: Freshness) {
        let reference = fabric.reference.as_ref().filter(|_| freshness == Freshness::Linearizable);
        let began = reference.map(|reference| reference.decided()).unwrap_or_default();
        let (replied, due) = (BTreeSet::new(), Some(fabric.now));
        self.reading = Some(Reading { purpose, query, freshness, began, replied, due });
        self.token += 1;
    }

    fn send(&mut self, fabric: &mut Fabric, voters: &MemberKeys) {
        let Some(reading) = &mut self.reading else { return };
        if reading.due.take_if(|due| *due <= fabric.now).is_none() {
            return;
        }
        let (query, timeout_ms) =
            (reading.query.clone(), fabric.genesis.limits.view_change_timeout_ms);
        if voters.faults().replicas_may_lie() {
            let latest_ms = fabric.now_ms() + 2 * timeout_ms;
            return self.reader.read((), query, reading.freshness, latest_ms);
        }
        // Only the leader replies with a page, so the client need not know which voter that is.
        reading.due = Some(fabric.now + timeout_ms * 500);
        let batch = PageBatch { digests: false, queries: vec![(0, query)] };
        let question = batch.question(self.token, Consistency::Linearizable);
        voters.members().iter().for_each(|voter| self.ask(fabric, voter.id, &question));
    }

    fn ask(&self, fabric: &mut Fabric, ReplicaId(replica): ReplicaId, question: &Question) {
        fabric.send_ask(self.client, replica, &Arc::new(read_wire::encode(question)));
    }

    fn carry_out(&mut self, fabric: &mut Fabric, voters: &MemberKeys) {
        while let Some(event) = self.reader.poll() {
            match (event, &mut self.reading) {
                (PageEvent::Ask(voter, question), _) => self.ask(fabric, voter, &question),
                (PageEvent::Done((), outcome), Some(reading)) => {
                    let replied = &reading.replied;
                    if reading.freshness == Freshness::Linearizable
                        && replied.len() < voters.sizes().quorum()
                    {
                        let what = format!("c{} takes a barrier from {replied:?}", self.client);
                        fabric.checks.report(PAGES, what, fabric.now);
                    }
                    self.finish(fabric, &outcome);
                }
                (PageEvent::Unproven(()), Some(reading)) => match reading.freshness {
                    Freshness::Linearizable => self.needs_barrier = true,
                    Freshness::Decided | Freshness::Stale => reading.due = Some(fabric.now),
                },
                (PageEvent::Done(..) | PageEvent::Unproven(()), None) => {}
            }
        }
    }

    fn finish(&mut self, fabric: &mut Fabric, outcome: &Result<Paged, CallError>) {
        let Some(Reading { purpose, query, began, .. }) = self.reading.take() else { return };
        let (client, now, found) =
            (self.client, fabric.now, outcome.as_ref().map(|it| it.revision));
        fabric.trace.line(now, format_args!("c{client} read {:?}: {found:?}", query.revision));
        judge(fabric, client, |it, roles| it.judge_read(began, &query, outcome, roles));
        let Ok(Paged { tip, revision, page }) = outcome else { return };
        if *revision < began.revision {
            reached!("a past revision is read");
        }
        if let Some(from) = page.next.clone() {
            let keys = KeyRange { from, to: query.keys.to.clone() };
            let query = PageQuery { keys, revision: Some(*revision), entries_max: 64, ..query };
            self.begin(fabric, purpose, query, Freshness::Decided);
        } else {
            self.ended.push((purpose, *tip));
        }
    }
}
