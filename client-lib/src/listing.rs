//! Reads at a revision, which add no block: the barrier, listings of any size, and transactions that only read.

use conclave_client_core::page_reader::{self, Freshness, Paged};
use conclave_protocol::frames::page_wire::{PageBatch, PageQuery, PageReply, Tip};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::Answer;
use conclave_protocol::kv::call::{
    Call, CallError, Compare, Entry, KeyRange, Op, OpResult, Range, RangeResult, Response,
    Revision, Target, Txn, TxnResult,
};
use conclave_protocol::outcome::Refusal;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::driver::{Command, PageRead};
use crate::error::ClientError;
use crate::range_counts::RangeCount;
use crate::store::Called;

/// The maximum number of attempts at a read of the current revision, which starts over if compaction overtakes it.
const STARTS_MAX: usize = 8;

/// The wait before a trusted replica is asked again that has not reached a revision yet.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(20);

/// The pages of a range, which all show one revision. See [`Client::pages`].
#[derive(Debug)]
pub struct Pages<'a> {
    client: &'a Client,
    query: Option<PageQuery>,
    /// The state at which the read takes effect, once that is known.
    tip: Option<Tip>,
}

/// Takes the bytes of the entries that a read holds by now, and returns whether it may go on.
type MayHold<'a> = &'a (dyn Fn(usize) -> bool + Sync);

/// The memory of one attempt at a read.
struct ReadMemory<'a> {
    bytes: usize,
    may_hold: MayHold<'a>,
}

impl Pages<'_> {
    /// The next page; `None` after the last one. Even an empty range has one page. Each has the client's whole timeout.
    ///
    /// # Errors
    /// As [`Client::list`], and [`CallError::Compacted`] if compaction overtakes the pages.
    pub async fn next(&mut self) -> Result<Option<Paged>, CallFailure> {
        let Some(query) = self.query.clone() else { return Ok(None) };
        let mut paged = match self.tip {
            Some(tip) => self.client.page_under(tip, query.clone(), Instant::now()).await?,
            None => self.client.first_page(&query).await?,
        };
        self.client.open_result(&mut paged.page.entries[..], true, Instant::now()).await?;
        (self.query, self.tip) = (query.after(&paged.page, paged.revision), Some(paged.tip));
        Ok(Some(paged))
    }

    /// As [`Self::next`], but if compaction has overtaken the pages, the rest of them show the current revision.
    #[doc(hidden)]
    pub async fn next_despite_compaction(&mut self) -> Result<Option<Paged>, CallFailure> {
        for _ in 1..STARTS_MAX {
            let result = self.next().await;
            if !matches!(result, Err(CallFailure::Refused(CallError::Compacted { .. }))) {
                return result;
            }
            self.query = self.query.take().map(|query| PageQuery { revision: None, ..query });
            self.tip = None;
        }
        self.next().await
    }
}

#[doc(hidden)]
impl Client {
    /// Reads a range one page at a time, in key order, so that it need not fit into memory.
    #[must_use]
    pub fn pages(&self, query: PageQuery) -> Pages<'_> {
        Pages { client: self, query: Some(query), tip: None }
    }

    /// As [`Self::query`], but fails with [`CallError::TooMuchWork`] as soon as `may_hold` refuses the entries so far.
    pub async fn query_within(
        &self,
        call: &Call,
        may_hold: MayHold<'_>,
    ) -> Result<Called, CallFailure> {
        let (result, tip) = match call {
            Call::Op(Op::Range(range)) => {
                let (result, tip) = self.list_from_start(range, may_hold).await?;
                (OpResult::Range(result), tip)
            }
            Call::Op(Op::Txn(txn)) if call.is_read() => {
                self.seal_request(call, Instant::now()).await?;
                let (result, tip) = restarting(|| self.read_txn(txn, may_hold)).await?;
                (OpResult::Txn(result), tip)
            }
            Call::Op(_) | Call::Barrier | Call::Compact(_) | Call::Lease(_) => {
                return self.call(call).await;
            }
        };
        let response = Response::Op(result);
        Ok(Called {
            response,
            revision: tip.revision,
            height: tip.height,
            index: None,
            proof: None,
        })
    }

    pub(crate) async fn list_from_start(
        &self,
        range: &Range,
        may_hold: MayHold<'_>,
    ) -> Result<(RangeResult, Tip), CallFailure> {
        self.seal_request(range, Instant::now()).await?;
        let known_count = self.count_from_earlier_page(range).await?;
        let list = || async move {
            let mut held = ReadMemory { bytes: 0, may_hold };
            let query = PageQuery { counts: known_count.is_none(), ..PageQuery::first(range) };
            collect(range, self.pages(query), &mut held).await
        };
        let (mut result, tip, revision) =
            if range.revision.is_some() { list().await } else { restarting(list).await }?;
        result.count = known_count.unwrap_or(result.count);
        self.range_counts().keep(range, revision, &result);
        Ok((result, tip))
    }

    /// The number of keys in a range that continues a listing. Only the keys that it skips are counted.
    async fn count_from_earlier_page(&self, range: &Range) -> Result<Option<u64>, CallFailure> {
        let Some(RangeCount { revision, keys, count }) = self.range_counts().take(range) else {
            return Ok(None);
        };
        let skipped = KeyRange { from: keys.from, to: Some(range.keys.from.clone()) };
        if range.keys.is_empty() {
            return Ok(None);
        }
        // A listing usually goes on right after its last key.
        if skipped.single().is_some() {
            return Ok(Some(count.saturating_sub(1)));
        }
        let skipped = Range { revision: Some(revision), count_only: true, ..Range::new(skipped) };
        let mut held = ReadMemory { bytes: 0, may_hold: &|_| true };
        let (skipped, ..) =
            collect(&skipped, self.pages(PageQuery::first(&skipped)), &mut held).await?;
        Ok(Some(count.saturating_sub(skipped.count)))
    }

    async fn read_txn(
        &self,
        txn: &Txn,
        may_hold: MayHold<'_>,
    ) -> Result<(TxnResult, Tip), CallFailure> {
        let tip = self.first_page(&PageQuery::barrier()).await?.tip;
        let mut held = ReadMemory { bytes: 0, may_hold };
        Ok((self.txn_under(tip, txn, &mut held).await?, tip))
    }

    /// Evaluates a transaction that only reads, at the revision of `tip`.
    async fn txn_under(
        &self,
        tip: Tip,
        txn: &Txn,
        held: &mut ReadMemory<'_>,
    ) -> Result<TxnResult, CallFailure> {
        let mut succeeded = true;
        for compare in &txn.compares {
            succeeded = succeeded && self.holds_under(tip, compare).await?;
        }
        let mut results = Vec::new();
        for op in txn.branch(succeeded) {
            results.push(match op {
                Op::Range(range) => {
                    OpResult::Range(collect(range, self.pages_under(tip, range), held).await?.0)
                }
                Op::Txn(nested) => {
                    OpResult::Txn(Box::pin(self.txn_under(tip, nested, held)).await?)
                }
                Op::Put(_) | Op::Delete(_) => unreachable!("the transaction only reads"),
            });
        }
        Ok(TxnResult { succeeded, results })
    }

    async fn holds_under(&self, tip: Tip, compare: &Compare) -> Result<bool, CallFailure> {
        let keys_only = !matches!(compare.target, Target::Value(_));
        let range = Range { keys_only, ..Range::new(compare.keys.clone()) };
        // Replicas compare the stored bytes too.
        let stored = self.clone().with_envelopes();
        let (mut pages, mut is_empty) = (stored.pages_under(tip, &range), true);
        while let Some(Paged { page, .. }) = pages.next().await? {
            if !page.entries.iter().all(|found| compare.holds(Some(&found.entry))) {
                return Ok(false);
            }
            is_empty &= page.entries.is_empty();
        }
        Ok(!is_empty || compare.holds(None))
    }

    fn pages_under(&self, tip: Tip, range: &Range) -> Pages<'_> {
        Pages { client: self, query: Some(PageQuery::first(range)), tip: Some(tip) }
    }

    /// Reads the page with which a read takes effect.
    pub(crate) async fn first_page(&self, query: &PageQuery) -> Result<Paged, CallFailure> {
        let called = Instant::now();
        // An observer announces nothing, and its reply shows the version.
        if !self.observes() {
            self.require_switch().await?;
        }
        self.check_keys(query).await?;
        let is_stale = self.consistency() == Consistency::Stale;
        let freshness = if is_stale { Freshness::Stale } else { Freshness::Linearizable };
        if let Some(paged) = self.page(query.clone(), freshness, called).await? {
            return Ok(paged);
        }
        self.page_under(self.order_barrier(called).await?, query.clone(), called).await
    }

    /// Reads a page for a read that takes effect at a state which is proven already.
    async fn page_under(
        &self,
        tip: Tip,
        query: PageQuery,
        called: Instant,
    ) -> Result<Paged, CallFailure> {
        let revision = query.revision.unwrap_or(tip.revision);
        if revision > tip.revision {
            return Err(CallError::FutureRevision { current: tip.revision }.into());
        }
        if revision < tip.compacted {
            return Err(CallError::Compacted { oldest: tip.compacted }.into());
        }
        let query = PageQuery { revision: Some(revision), ..query };
        let paged = self.page(query, Freshness::Decided, called).await?;
        let paged = paged.ok_or_else(|| ClientError::unreadable("no replica serves pages"))?;
        Ok(Paged { tip, ..paged })
    }

    /// Reads one page; `None` if a barrier has to be ordered first.
    async fn page(
        &self,
        query: PageQuery,
        freshness: Freshness,
        called: Instant,
    ) -> Result<Option<Paged>, CallFailure> {
        if !self.genesis().faults().replicas_may_lie() || self.observes() {
            return self.page_of_one_replica(query, freshness, called).await;
        }
        let (reply, answer) = oneshot::channel();
        let (deadline, _permit) = (called + self.timeout(), self.page_permit().await?);
        let read = PageRead { query, freshness, called, deadline, reply, _permit };
        self.send_urgent(Command::Page(read)).await?;
        answer.await.map_err(|_| ClientError::Stopped)?
    }

    async fn page_of_one_replica(
        &self,
        query: PageQuery,
        freshness: Freshness,
        called: Instant,
    ) -> Result<Option<Paged>, CallFailure> {
        let operations = PageBatch { digests: false, queries: vec![(0, query.clone())] }.encode();
        let mut consistency = self.consistency();
        loop {
            match self.read_unordered(operations.clone(), consistency, called).await? {
                Some(state) => {
                    let reply = trusted_reply(&state.answer)?;
                    if let Some(outcome) = page_reader::trust(query.clone(), freshness, reply) {
                        return Ok(Some(outcome?));
                    }
                }
                // The leader is out of reach, but every replica will have the revision.
                None if freshness == Freshness::Decided && consistency != Consistency::Stale => {
                    consistency = Consistency::Stale;
                }
                None => return Ok(None),
            }
            if called.elapsed() >= self.timeout() {
                return Err(self.still_behind().into());
            }
            tokio::time::sleep(CATCH_UP_PAUSE).await;
        }
    }

    fn still_behind(&self) -> ClientError {
        let of = self.epochs().members().members().len();
        let why = "\n  the replicas that reply have not reached the revision".to_owned();
        ClientError::Unreachable { answered: 1, of, needed: 1, unknown: false, why }
    }

    /// Refuses keys that are too long, since a replica would treat a query that does not fit into a frame as an attack.
    async fn check_keys(&self, PageQuery { keys, .. }: &PageQuery) -> Result<(), CallFailure> {
        // The range of one key ends with a zero byte after it.
        let end = keys.to.as_ref().map_or(0, |to| to.len().saturating_sub(1));
        let bytes = keys.from.len().max(end) as u64;
        let limit = || u64::from(self.limits().key_bytes_max);
        if bytes > limit() {
            // The limit may have been raised.
            self.catch_up().await;
        }
        if bytes > limit() {
            return Err(Refusal::TooLarge { what: "key".to_owned(), bytes, limit: limit() }.into());
        }
        Ok(())
    }
}

/// Runs a read of the current revision, and starts it again if compaction overtakes it.
async fn restarting<T, F: Future<Output = Result<T, CallFailure>>>(
    read: impl Fn() -> F,
) -> Result<T, CallFailure> {
    for _ in 1..STARTS_MAX {
        match read().await {
            Err(CallFailure::Refused(CallError::Compacted { .. })) => {}
            result => return result,
        }
    }
    read().await
}

/// Reads all pages of a range, and keeps no more entries than its result needs. Also returns the revision that they show.
async fn collect(
    range: &Range,
    mut pages: Pages<'_>,
    held: &mut ReadMemory<'_>,
) -> Result<(RangeResult, Tip, Revision), CallFailure> {
    let (mut entries, mut count, mut tip, mut revision) =
        (Vec::new(), 0, Tip::default(), Revision(0));
    let earlier_bytes = held.bytes;
    while let Some(paged) = pages.next().await? {
        (count, tip, revision) = (count + paged.page.count, paged.tip, paged.revision);
        held.bytes += paged.page.entries.iter().map(|found| memory(&found.entry)).sum::<usize>();
        entries.extend(paged.page.entries.into_iter().map(|found| found.entry));
        let needed = range.limit.saturating_add(1);
        if range.limit > 0 && entries.len() as u64 > needed.saturating_mul(2) {
            let best = Range { limit: needed, keys_only: false, ..range.clone() };
            entries = best.finish(entries, 0).entries;
            held.bytes = earlier_bytes + entries.iter().map(memory).sum::<usize>();
        }
        if !(held.may_hold)(held.bytes) {
            return Err(CallError::TooMuchWork.into());
        }
    }
    Ok((range.finish(entries, count), tip, revision))
}

fn memory(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.key.len() + entry.value.len()
}

/// The reply of a trusted replica. One that does not know pages, or this client, refuses them as a transaction.
fn trusted_reply(answer: &[u8]) -> Result<PageReply, CallFailure> {
    PageReply::decode(answer).ok_or_else(|| match Answer::decode(answer) {
        Ok(Answer::Refused(Refusal::Malformed(_))) => CallFailure::NotSwitched,
        Ok(Answer::Refused(refusal)) => refusal.into(),
        Ok(Answer::Done { .. }) | Err(_) => ClientError::unreadable("it holds no page").into(),
    })
}
