//! Serves batches of queries for pages. The ledger's owner runs the short ones between two blocks, and hands the others
//! away as a [`Scan`], because blocks must not wait for a long range or for many changes to be undone.

use super::Offence;
use crate::server::page_server::{self, ReadWork};
use crate::server::reads::QueuedRead;
use conclave_crypto::digest::Digest;
use conclave_ledger::executor::Executor;
use conclave_ledger::state_machine::StateMachine;
use conclave_ledger::storage::{Snapshot, Storage};
use conclave_protocol::authorize;
use conclave_protocol::frames::page_wire::{PageBatch, PageQuery, PageReply, PageResult, Tip};
use conclave_protocol::frames::read_wire::Question;
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Timestamp;
use std::fmt;
use std::sync::Arc;

/// The [`ReadWork`] that the ledger's owner spends on one batch: about a millisecond.
const SHORT_WORK: usize = 128 << 10;

/// The reply to some queries of a batch.
#[derive(Debug)]
pub struct PagesServed<C> {
    /// The question for these queries alone.
    pub read: QueuedRead<C>,
    /// The reply.
    pub found: ReadOutcome,
    /// The number of queries.
    pub queries: usize,
    /// The charge for them.
    pub charge: Offence,
}

/// Queries that take long, with a snapshot of the state to run them on. Any thread may do that.
pub struct Scan<C> {
    state: Arc<dyn Snapshot>,
    replier: Replier<C>,
    queries: Vec<(u64, PageQuery)>,
    /// The work that was spent in vain before the queries were handed away.
    unpaid: usize,
}

/// The parts of a reply that all queries of a batch share.
struct Replier<C> {
    /// Its question has the token of the next part, and no operations.
    read: QueuedRead<C>,
    digests: bool,
    members: Digest,
    tip: Tip,
    timestamp: Timestamp,
}

/// The batch that a read holds, if this ledger may serve it. Otherwise [`Executor::read`] has the refusal.
pub(super) fn batch_in<S: Storage, M: StateMachine, C>(
    executor: &Executor<S, M>,
    read: &QueuedRead<C>,
) -> Option<PageBatch> {
    let batch = PageBatch::decode(&read.question.operations)?;
    let sender = executor.registry().sender(&read.client)?;
    (authorize::transaction(&sender).is_ok() && executor.diverged().is_none()).then_some(batch)
}

/// The reply to the short queries of a batch, and the scan for the others.
pub type Paging<C> = (Option<PagesServed<C>>, Option<Scan<C>>);

/// Runs the short queries of a batch at the ledger's tip.
pub(super) fn serve<S: Storage, M: StateMachine, C: Clone>(
    executor: &Executor<S, M>,
    mut read: QueuedRead<C>,
    PageBatch { digests, queries }: PageBatch,
) -> Result<Paging<C>, StorageError> {
    let (revision, compacted) =
        executor.revisions().map(|it| (it.current, it.compacted)).unwrap_or_default();
    let tip = Tip { height: executor.height(), revision, compacted };
    read.question.operations = Vec::new();
    let members = executor.configuration().members_digest;
    let mut replier = Replier { read, digests, members, tip, timestamp: executor.timestamp() };
    let ledger = executor.reader();
    let (mut short, mut long, mut work) = (Vec::new(), Vec::new(), ReadWork::up_to(SHORT_WORK));
    for query in queries {
        match page_server::serve((ledger.storage(), tip), &query.1, digests, &mut work)? {
            Some(result) => short.push((query, result)),
            None => long.push(query),
        }
    }
    let served = (!short.is_empty()).then(|| replier.reply(short, work.bytes));
    if long.is_empty() {
        return Ok((served, None));
    }
    let unpaid = if served.is_some() { 0 } else { work.bytes };
    Ok((served, Some(Scan { state: ledger.storage().snapshot()?, replier, queries: long, unpaid })))
}

impl<C: Clone> Scan<C> {
    /// The read whose queries these are.
    #[must_use]
    pub fn read(&self) -> &QueuedRead<C> {
        &self.replier.read
    }

    /// About the bytes that its queries take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.queries.iter().map(|(_, query)| query.wire_bytes()).sum()
    }

    /// Runs one query. Returns its reply, and the scan for the rest if any are left.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn step(mut self) -> Result<Paging<C>, StorageError> {
        let Some(query) = self.queries.pop() else { return Ok((None, None)) };
        let mut work = ReadWork::up_to(usize::MAX);
        let Replier { tip, digests, .. } = self.replier;
        let result = page_server::serve((&*self.state, tip), &query.1, digests, &mut work)?;
        let work_bytes = work.bytes.saturating_add(std::mem::take(&mut self.unpaid));
        let served = result.map(|result| self.replier.reply(vec![(query, result)], work_bytes));
        Ok((served, (!self.queries.is_empty()).then_some(self)))
    }
}

impl<C> fmt::Debug for Scan<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("queries", &self.queries).finish_non_exhaustive()
    }
}

impl<C: Clone> Replier<C> {
    /// The next part of the reply.
    fn reply(
        &mut self,
        found: Vec<((u64, PageQuery), PageResult)>,
        work_bytes: usize,
    ) -> PagesServed<C> {
        let (queries, results): (Vec<_>, Vec<_>) =
            found.into_iter().map(|(query, result)| (query.clone(), (query.0, result))).unzip();
        let Question { token, consistency, .. } = self.read.question;
        self.read.question.token = token.wrapping_add(1);
        let count = queries.len();
        let question = PageBatch { digests: self.digests, queries }.question(token, consistency);
        let charge = Offence::Read { operations: question.operations.len(), result: work_bytes };
        let answer = PageReply { members: self.members, tip: self.tip, results }.encode();
        let state = State { height: self.tip.height, timestamp: self.timestamp, answer };
        let (connection, client) = (self.read.connection.clone(), self.read.client);
        let read = QueuedRead { connection, client, question };
        PagesServed { read, found: ReadOutcome::State(state), queries: count, charge }
    }
}
