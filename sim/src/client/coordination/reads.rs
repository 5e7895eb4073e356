//! A client's barriers and pages, one at a time. It orders a barrier if the core finds no proof for one.

use super::judge;
use crate::check::store::DecidedRevision;
use crate::client::wiretap::Wiretap;
use crate::client::witnesses::{Witnesses, Word};
use crate::client::{Core, Reader};
use crate::fabric::Fabric;
use conclave_client_core::client_core::{CallTime, Failure};
use conclave_client_core::page_reader::{self, Freshness, Paged};
use conclave_client_core::quorum_reader::Agreed;
use conclave_client_core::watch::{StreamId, WatchOptions};
use conclave_crypto::reached;
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::page_wire::{PageBatch, PageQuery, PageReply, Tip};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::{CallError, KeyRange};
use conclave_protocol::wire;
use std::collections::VecDeque;

/// The pause before a replica that is behind is asked again, microseconds.
const CATCH_UP_PAUSE: u64 = 20_000;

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
pub(in crate::client) struct Reads {
    client: u16,
    /// The reads that have not begun.
    pub(super) waiting: VecDeque<Purpose>,
    reading: Option<CoordinationRead>,
    /// The reads that have ended, with the tips at which they took effect.
    pub(super) ended: Vec<(Purpose, Tip)>,
    /// Whether the session has to order a barrier.
    pub(super) needs_barrier: bool,
}

struct CoordinationRead {
    purpose: Purpose,
    query: PageQuery,
    freshness: Freshness,
    /// The state that it has to cover.
    began: DecidedRevision,
    /// Its consistency where one replica is trusted.
    consistency: Consistency,
    /// When it is next sent, microseconds; `None` while it is in the hands of the core.
    due: Option<u64>,
}

impl Reads {
    pub(super) fn new(client: u16) -> Self {
        let (waiting, ended) = (VecDeque::new(), Vec::new());
        Self { client, waiting, reading: None, ended, needs_barrier: false }
    }

    /// Whether a read is left, beside the barriers that the watches of a quiet store take without end.
    pub(super) fn has_own(&self) -> bool {
        let reading = self.reading.iter().map(|reading| &reading.purpose);
        let ended = self.ended.iter().map(|(purpose, _)| purpose);
        reading.chain(&self.waiting).chain(ended).any(|purpose| !matches!(purpose, Purpose::Stall))
    }

    /// When it next has something to do, microseconds.
    pub(super) fn due(&self) -> Option<u64> {
        let Some(reading) = &self.reading else { return self.waiting.front().map(|_| 0) };
        reading.due
    }

    /// Begins the unfinished reads again, but for those that the watches of the last process had asked for.
    pub(super) fn on_new_process(&mut self) {
        let ended = self.ended.drain(..).map(|(purpose, _)| purpose);
        self.waiting.extend(ended.chain(self.reading.take().map(|reading| reading.purpose)));
        self.waiting.retain(|purpose| !matches!(purpose, Purpose::Stall));
        self.needs_barrier = false;
    }

    /// Handles the end of a read from the one replica that is trusted.
    pub(in crate::client) fn on_trusted(&mut self, fabric: &mut Fabric, agreed: Option<Agreed>) {
        let Some(reading) = &mut self.reading else { return };
        if agreed.is_none() && reading.freshness == Freshness::Linearizable {
            self.needs_barrier = true;
            return;
        }
        // If the leader is out of reach, every replica will have the revision.
        reading.consistency =
            if agreed.is_some() { reading.consistency } else { Consistency::Stale };
        let reply = agreed.and_then(|agreed| PageReply::decode(&agreed.state.answer));
        match reply.and_then(|it| page_reader::trust(reading.query.clone(), reading.freshness, it))
        {
            Some(outcome) => self.finish(fabric, &outcome),
            None => reading.due = Some(fabric.now + CATCH_UP_PAUSE),
        }
    }

    /// Handles the end of a read where replicas may lie.
    pub(in crate::client) fn on_page(
        &mut self,
        fabric: &mut Fabric,
        result: Result<Option<Result<Paged, CallError>>, Failure>,
        (witnesses, voters): (&Witnesses, &MemberKeys),
    ) {
        let Some(reading) = &mut self.reading else { return };
        match result {
            Ok(Some(outcome)) => {
                let barrier = (reading.freshness == Freshness::Linearizable).then_some(Word::Tip);
                let page =
                    outcome.iter().map(|it| Word::Page(Word::digest(wire::encode(&it.page))));
                self.finish(fabric, &outcome);
                page.chain(barrier).for_each(|it| witnesses.judge(fabric, self.client, it, voters));
            }
            Ok(None) => self.needs_barrier = true,
            Err(_) => reading.due = Some(fabric.now),
        }
    }

    /// Goes on with the read for which a barrier was ordered.
    pub(super) fn on_barrier(&mut self, fabric: &Fabric, tip: Tip) {
        let Some(CoordinationRead { purpose, query, .. }) = self.reading.take() else { return };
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

    /// Begins the next read, and hands the present one to the core when it is due.
    pub(super) fn run(&mut self, fabric: &Fabric, core: &mut Core, wiretap: &mut Wiretap) {
        if self.reading.is_none()
            && let Some(purpose) = self.waiting.pop_front()
        {
            let query = match &purpose {
                Purpose::List(query) => query.clone(),
                _ => PageQuery::barrier(),
            };
            self.begin(fabric, purpose, query, Freshness::Linearizable);
        }
        let Some(reading) = &mut self.reading else { return };
        if reading.due.take_if(|due| *due <= fabric.now).is_none() {
            return;
        }
        let (query, called_ms) = (reading.query.clone(), fabric.now_ms());
        if fabric.genesis.faults().replicas_may_lie() {
            let deadline_ms = called_ms + 4 * fabric.genesis.limits.view_change_timeout_ms;
            wiretap.witnesses.begin_read(&page_reader::TOKENS);
            core.read_page((), query, reading.freshness, CallTime { called_ms, deadline_ms });
        } else {
            let operations = PageBatch { digests: false, queries: vec![(0, query)] }.encode();
            let time = CallTime { called_ms, deadline_ms: u64::MAX };
            core.read(Some(Reader::Page), operations, reading.consistency, time, called_ms);
        }
    }

    fn begin(&mut self, fabric: &Fabric, purpose: Purpose, query: PageQuery, freshness: Freshness) {
        let reference = fabric.reference.as_ref().filter(|_| freshness == Freshness::Linearizable);
        let began = reference.map(|reference| reference.decided()).unwrap_or_default();
        let (consistency, due) = (Consistency::Linearizable, Some(fabric.now));
        self.reading =
            Some(CoordinationRead { purpose, query, freshness, began, consistency, due });
    }

    fn finish(&mut self, fabric: &mut Fabric, outcome: &Result<Paged, CallError>) {
        let Some(CoordinationRead { purpose, query, began, .. }) = self.reading.take() else {
            return;
        };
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
