//! Ranges of keys that are known to hold no entry.
//!
//! The layer below an overlay still has the rows that the overlay removed, and a real storage keeps removed rows until
//! it compacts its files. If these ranges were not remembered, every scan over them would pass each of those rows
//! again, and a transaction of n deletes and n ranges would read n² rows.

use crate::storage::{Storage, Visitor};
use conclave_protocol::kv::after;
use conclave_protocol::table::{StorageError, Table};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

/// Ranges of keys without an entry: the first key of each, and its exclusive end. They neither overlap nor touch.
#[derive(Debug, Default)]
pub(super) struct Gaps(BTreeMap<Vec<u8>, Vec<u8>>);

impl Gaps {
    /// The gap that a key lies in.
    pub(super) fn around(&self, key: &[u8]) -> Option<(&[u8], &[u8])> {
        let (from, to) = self.last(Bound::Included(key))?;
        (key < to).then_some((from, to))
    }

    fn last(&self, up_to: Bound<&[u8]>) -> Option<(&[u8], &[u8])> {
        let (from, to) = self.0.range::<[u8], _>((Bound::Unbounded, up_to)).next_back()?;
        Some((from, to))
    }

    /// The beginning of the first gap above this key.
    fn next(&self, key: &[u8]) -> Option<&[u8]> {
        let above = (Bound::Excluded(key), Bound::Unbounded);
        self.0.range::<[u8], _>(above).next().map(|(from, _)| from.as_slice())
    }

    /// Records that `from..to` has no entry. Gaps that begin in this range become part of it, and none of them may end
    /// after it. Gaps that touch it are joined with it.
    pub(super) fn add(&mut self, from: Vec<u8>, to: Vec<u8>) {
        let within = (Bound::Included(from.as_slice()), Bound::Excluded(to.as_slice()));
        let inside: Vec<_> = self.0.range::<[u8], _>(within).map(|(key, _)| key.clone()).collect();
        for key in inside {
            self.0.remove(&key);
        }
        let to = self.0.remove(&to).unwrap_or(to);
        let before = self.last(Bound::Excluded(&from)).filter(|(_, end)| *end == from);
        let from = before.map_or(from, |(before, _)| before.to_vec());
        self.0.insert(from, to);
    }

    /// Takes this key out of its gap, because an entry was written under it.
    pub(super) fn split(&mut self, key: &[u8]) {
        let Some((from, to)) = self.around(key) else { return };
        let (from, to, next) = (from.to_vec(), to.to_vec(), after(key));
        self.0.remove(&from);
        if from.as_slice() < key {
            self.0.insert(from, key.to_vec());
        }
        if next < to {
            self.0.insert(next, to);
        }
    }
}

/// A range without rows is remembered if it took at least this long to pass, since it is then full of removed rows.
/// Nanoseconds.
const SLOW_NS: u64 = 20_000;

/// Ranges in which the storage below a block has no rows. Only those are remembered that an earlier visit of this block
/// was slow to pass.
#[derive(Debug, Default)]
pub(super) struct EmptyRanges {
    gaps: Gaps,
    /// There is no row at this key or above it.
    end: Option<Vec<u8>>,
}

impl EmptyRanges {
    /// Moves `start` to the end of the gap that it lies in, if there is one. Returns the key at which the storage's
    /// visit has to stop: `to`, the next gap, or the end of all rows, whichever comes first.
    fn next(&self, start: &mut Vec<u8>, to: Option<&[u8]>) -> Option<Vec<u8>> {
        if let Some((_, end)) = self.gaps.around(start) {
            *start = end.to_vec();
        }
        let stops = [to, self.end.as_deref(), self.gaps.next(start)];
        stops.into_iter().flatten().min().map(<[u8]>::to_vec)
    }
}

/// Visits the rows of a storage in `from..to`, and skips the ranges that were slow to pass before.
pub(super) fn visit_storage<S: Storage>(
    (storage, table): (&S, Table),
    empty: &RefCell<EmptyRanges>,
    from: &[u8],
    to: Option<&[u8]>,
    visitor: Visitor<'_>,
) -> Result<(), StorageError> {
    let mut start = from.to_vec();
    loop {
        let stop = empty.borrow().next(&mut start, to);
        if stop.as_ref().is_some_and(|stop| start >= *stop) {
            return Ok(());
        }
        let (mut flow, mut began_ns) = (ControlFlow::Continue(()), storage.clock_ns());
        storage.visit(table, &start.clone(), stop.as_deref(), &mut |key, value| {
            if storage.clock_ns() - began_ns >= SLOW_NS && start.as_slice() < key {
                empty.borrow_mut().gaps.add(std::mem::take(&mut start), key.to_vec());
            }
            start.clear();
            start.extend_from_slice(key);
            start.push(0);
            flow = visitor(key, value);
            began_ns = storage.clock_ns();
            flow
        })?;
        if flow.is_break() {
            return Ok(());
        }
        let was_slow = storage.clock_ns() - began_ns >= SLOW_NS;
        let Some(stop) = stop else {
            if was_slow {
                empty.borrow_mut().end = Some(start);
            }
            return Ok(());
        };
        if was_slow && start < stop {
            empty.borrow_mut().gaps.add(start, stop.clone());
        }
        start = stop;
    }
}
