//! A replica's timers of leases.
//!
//! They count running time: a clock that advances with the ticks and is stored, so that a restart neither resets a
//! timer nor counts the time in which no holder could renew. All leases that one block renews start together.
//!
//! | key in [`Table::Meta`]     | value                                                                         |
//! |----------------------------|-------------------------------------------------------------------------------|
//! | `lease-clock`              | the running time, milliseconds (8)                                            |
//! | `lease-start/`, height (8) | the running time at which this replica learned of that block's renewals (8)   |
//!
//! The rows are local. If a crash loses some, leases only last longer.

use super::LeaseNews;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_ledger::executor::Executor;
use conclave_ledger::kv::lease_records::Record;
use conclave_ledger::rows::{parse, read};
use conclave_ledger::state_machine::StateMachine;
use conclave_ledger::storage::{Durability, Storage, WriteBatch};
use conclave_protocol::frames::lease_timers::TimerQuery;
use conclave_protocol::kv::call::LeaseId;
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::outcome::{ReadOutcome, State};
use conclave_protocol::size::LARGE_BYTES;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{RequestPosition, Sequence};
use conclave_protocol::wire;
use std::collections::{BTreeMap, BTreeSet};

/// A replica votes this long after the time to live has passed, milliseconds.
const GRACE_MS: u64 = 1_000;

/// The most that one tick adds to the running time, milliseconds; a process that was paused did not run. The first tick
/// after a renewal may count time before it, so this is less than [`GRACE_MS`].
const STEP_MS_MAX: u64 = 500;

/// A process syncs the running time at intervals of an eighth of its uptime, within the bounds below. So a replica that keeps
/// crashing loses only a small part of each run, and one that keeps running rarely syncs.
const SYNC_FRACTION: u64 = 8;

/// The bounds of the running time between two syncs, milliseconds.
const SYNC_INTERVAL_MS_MIN: u64 = 500;
const SYNC_INTERVAL_MS_MAX: u64 = 10_000;

const CLOCK: &[u8] = b"lease-clock";
const START: &[u8] = b"lease-start/";
const START_END: &[u8] = b"lease-start0";

/// One timer for each lease of the ledger.
#[derive(Default)]
pub(in crate::host) struct LeaseTimers {
    running_ms: u64,
    /// The running time that is durable, or will be with the checkpoint in progress.
    synced_ms: u64,
    /// The running time at which this process started.
    resumed_ms: u64,
    /// The monotonic time of the last tick.
    ticked_ms: Option<u64>,
    /// The digest of the voters among which this replica's votes were counted.
    voters: Option<Digest>,
    timers: BTreeMap<LeaseId, Timer>,
    starts: BTreeMap<Sequence, RenewalStart>,
    /// The leases that lack this replica's vote, by the end of their time to live.
    unvoted: BTreeSet<(u64, LeaseId)>,
}

struct Timer {
    renewal: RequestPosition,
    /// The running time at which the time to live ends.
    ends_ms: u64,
}

/// The running time of a block's renewals, and the number of leases that have had no later one.
struct RenewalStart {
    running_ms: u64,
    leases: usize,
}

impl LeaseTimers {
    /// Continues the timers of the last process.
    pub(in crate::host) fn resume<S: Storage, M: StateMachine>(
        &mut self,
        executor: &Executor<S, M>,
    ) -> Result<Option<LeaseNews>, StorageError> {
        let reader = executor.reader();
        self.running_ms = read(reader.storage(), Table::Meta, CLOCK)?.unwrap_or(0);
        (self.synced_ms, self.resumed_ms) = (self.running_ms, self.running_ms);
        self.reload(executor)
    }

    /// Sets the timers from the whole state. That of a lease goes on if it has not been renewed.
    pub(in crate::host) fn reload<S: Storage, M: StateMachine>(
        &mut self,
        executor: &Executor<S, M>,
    ) -> Result<Option<LeaseNews>, StorageError> {
        let (reader, had_leases) = (executor.reader(), !self.timers.is_empty());
        let (storage, mut write) = (reader.storage(), WriteBatch::default());
        self.voters = Some(executor.configuration().members_digest);
        self.timers.clear();
        self.unvoted.clear();
        self.starts = stored_starts(storage)?;
        self.starts.retain(|_, _| !mistake!("lease-timers-start-again"));
        for (lease, record) in Record::all(storage)? {
            self.set(executor, lease, &record, &mut write);
        }
        for height in self.starts.keys().copied().collect::<Vec<_>>() {
            self.forget_unused_start(height, &mut write);
        }
        if !write.writes.is_empty() {
            self.store(storage, write, Durability::Buffered)?;
        }
        let exist = !self.timers.is_empty();
        Ok((exist || had_leases).then_some(LeaseNews::Exist(exist)))
    }

    /// Follows the block that was just executed. `is_checkpoint` says whether the ledger is about to be synced.
    pub(in crate::host) fn on_executed<S: Storage, M: StateMachine>(
        &mut self,
        executor: &mut Executor<S, M>,
        is_checkpoint: bool,
    ) -> Result<Vec<LeaseNews>, StorageError> {
        let (changes, had_leases) = (executor.take_lease_changes(), !self.timers.is_empty());
        if !had_leases && changes.records.is_empty() {
            return Ok(Vec::new());
        }
        if self.voters != Some(executor.configuration().members_digest) {
            return Ok(self.reload(executor)?.into_iter().collect());
        }
        if !had_leases {
            self.ticked_ms = None;
        }
        let mut write = WriteBatch::default();
        for (lease, record) in &changes.records {
            let before = self.remove(*lease);
            if let Some(record) = record {
                self.set(executor, *lease, record, &mut write);
            }
            if let Some(height) = before {
                self.forget_unused_start(height, &mut write);
            }
        }
        if is_checkpoint || !write.writes.is_empty() {
            self.store(executor.reader().storage(), write, Durability::Buffered)?;
        }
        if is_checkpoint {
            self.synced_ms = self.running_ms;
        }
        let (mut news, exist) = (Vec::new(), !self.timers.is_empty());
        if exist != had_leases {
            news.push(LeaseNews::Exist(exist));
        } else if !changes.own_votes.is_empty() {
            news.push(LeaseNews::Executed(changes.own_votes));
        }
        Ok(news)
    }

    /// Advances the running time, and reports the leases that have been overdue the longest.
    pub(in crate::host) fn on_tick<S: Storage, M: StateMachine>(
        &mut self,
        executor: &Executor<S, M>,
        monotonic_ms: u64,
    ) -> Result<Option<LeaseNews>, StorageError> {
        let before_ms = self.ticked_ms.replace(monotonic_ms).unwrap_or(monotonic_ms);
        self.running_ms += monotonic_ms.saturating_sub(before_ms).min(STEP_MS_MAX);
        // The state is about to be replaced, and says nothing about renewals that were decided meanwhile.
        if executor.is_fetching() || executor.diverged().is_some() {
            return Ok(None);
        }
        if self.running_ms >= self.synced_ms + self.sync_interval_ms() {
            self.store(executor.reader().storage(), WriteBatch::default(), Durability::Synced)?;
            self.synced_ms = self.running_ms;
        }
        let configuration = executor.configuration();
        let leases: Vec<_> = (self.unvoted.iter())
            .take_while(|(ends_ms, _)| ends_ms + GRACE_MS <= self.running_ms)
            // Keep the vote small, because a large request is forwarded only when it is overdue.
            .take(Vote::leases_max(configuration.limits.request_bytes_max.min(LARGE_BYTES as u32)))
            .map(|(_, lease)| (*lease, self.timers[lease].renewal))
            .collect();
        let voters = configuration.members_digest;
        Ok((!leases.is_empty()).then_some(LeaseNews::Overdue(Vote { voters, leases })))
    }

    /// Answers a [`TimerQuery`]; `None` for any other read.
    pub(in crate::host) fn read<S: Storage, M: StateMachine>(
        &self,
        executor: &Executor<S, M>,
        operations: &[u8],
    ) -> Option<ReadOutcome> {
        let lease = TimerQuery::lease_in(operations)?;
        let timer = self.timers.get(&lease);
        let remaining_ms = timer.map(|timer| timer.ends_ms.saturating_sub(self.running_ms));
        let (height, timestamp) = (executor.height(), executor.timestamp());
        Some(ReadOutcome::State(State { height, timestamp, answer: wire::encode(&remaining_ms) }))
    }

    fn sync_interval_ms(&self) -> u64 {
        let counted_ms = self.running_ms - self.resumed_ms;
        (counted_ms / SYNC_FRACTION).clamp(SYNC_INTERVAL_MS_MIN, SYNC_INTERVAL_MS_MAX)
    }

    fn set<S: Storage, M: StateMachine>(
        &mut self,
        executor: &Executor<S, M>,
        lease: LeaseId,
        record: &Record,
        write: &mut WriteBatch,
    ) {
        let renewal = record.renewal;
        let running_ms = self.start_ms();
        let start = self.starts.entry(renewal.height).or_insert_with(|| {
            write.put(Table::Meta, start_key(renewal.height), wire::encode(&running_ms));
            RenewalStart { running_ms, leases: 0 }
        });
        start.leases += 1;
        let ends_ms = start.running_ms + record.ttl_s * 1_000;
        self.timers.insert(lease, Timer { renewal, ends_ms });
        if !record.votes(&executor.configuration().members_digest).contains(&executor.replica()) {
            self.unvoted.insert((ends_ms, lease));
        }
    }

    /// The running time at which a timer starts that is set now.
    fn start_ms(&self) -> u64 {
        if mistake!("lease-timer-starts-at-zero") {
            return 0;
        }
        self.running_ms
    }

    /// Removes a timer, and returns the height from which it ran.
    fn remove(&mut self, lease: LeaseId) -> Option<Sequence> {
        let Timer { renewal, ends_ms } = self.timers.remove(&lease)?;
        self.unvoted.remove(&(ends_ms, lease));
        self.starts.entry(renewal.height).and_modify(|start| start.leases -= 1);
        Some(renewal.height)
    }

    fn forget_unused_start(&mut self, height: Sequence, write: &mut WriteBatch) {
        if self.starts.get(&height).is_some_and(|start| start.leases == 0) {
            self.starts.remove(&height);
            write.delete(Table::Meta, start_key(height));
        }
    }

    /// Writes the running time with these rows, so that no stored start lies ahead of the stored clock.
    fn store<S: Storage>(
        &self,
        storage: &S,
        mut write: WriteBatch,
        durability: Durability,
    ) -> Result<(), StorageError> {
        write.put(Table::Meta, CLOCK, wire::encode(&self.running_ms));
        storage.write(write, durability)
    }
}

fn stored_starts<S: Storage>(
    storage: &S,
) -> Result<BTreeMap<Sequence, RenewalStart>, StorageError> {
    let mut starts = BTreeMap::new();
    for (key, row) in storage.scan(Table::Meta, START, Some(START_END), usize::MAX)? {
        let height = parse(Table::Meta, &key, &key[START.len()..])?;
        starts.insert(
            height,
            RenewalStart { running_ms: parse(Table::Meta, &key, &row)?, leases: 0 },
        );
    }
    Ok(starts)
}

fn start_key(height: Sequence) -> Vec<u8> {
    [START, &wire::encode(&height)].concat()
}
