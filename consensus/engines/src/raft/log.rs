//! The log of §5.3: a batch and a term for each index.
//!
//! Index, sequence number and block height are the same number. The ledger holds the executed batches, and memory keeps
//! some of them only for followers that are a little behind. The oldest batches are dropped first, then the terms up to
//! the newest checkpoint.

use super::message::{Entry, Position};
use conclave_protocol::message::Batch;
use conclave_protocol::types::{Sequence, Term};
use std::collections::VecDeque;
use std::sync::Arc;

/// An entry as the log keeps it in memory, where its term may outlast its batch.
struct KeptEntry {
    term: Term,
    batch: Option<Arc<Batch>>,
    /// The entry is durable once this many Persists are.
    written: u64,
}

/// Bytes that an entry takes beside its batch's encoding. Rounded up.
const ENTRY_BYTES: usize = 256;

/// The entries above `base`.
///
/// Invariants: terms never fall from one index to the next, nor do the counts of Persists; entries
/// without a batch lie in front of all others.
pub(super) struct Log {
    base: Position,
    entries: VecDeque<KeptEntry>,
    /// Entries whose batch was dropped.
    bare: usize,
    /// Bytes of the batches that are kept.
    bytes: usize,
}

impl Log {
    /// An empty log that continues after this entry.
    pub(super) fn new(base: Position) -> Self {
        Self { base, entries: VecDeque::new(), bare: 0, bytes: 0 }
    }

    /// The entry before the first one.
    pub(super) fn base(&self) -> Position {
        self.base
    }

    /// Where the log ends.
    pub(super) fn last(&self) -> Position {
        match self.entries.back() {
            Some(entry) => Position { term: entry.term, index: self.index(self.entries.len()) },
            None => self.base,
        }
    }

    /// Bytes of the batches in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The index of the n-th entry, counted from 1.
    fn index(&self, count: usize) -> Sequence {
        self.base.index.plus(count as u64)
    }

    fn entry(&self, index: Sequence) -> Option<&KeptEntry> {
        let place = index.0.checked_sub(self.base.index.0)?.checked_sub(1)?;
        self.entries.get(usize::try_from(place).ok()?)
    }

    /// The entry at this index, or the base.
    pub(super) fn position(&self, index: Sequence) -> Option<Position> {
        if index == self.base.index {
            return Some(self.base);
        }
        self.entry(index).map(|entry| Position { term: entry.term, index })
    }

    /// Whether the log holds an entry with this index and this term.
    pub(super) fn holds(&self, entry: Position) -> bool {
        self.position(entry.index) == Some(entry)
    }

    /// The batch at this index, unless it was dropped.
    pub(super) fn batch(&self, index: Sequence) -> Option<&Arc<Batch>> {
        self.entry(index)?.batch.as_ref()
    }

    /// After how many Persists the log up to this index is durable.
    pub(super) fn written(&self, index: Sequence) -> u64 {
        self.entry(index).map_or(0, |entry| entry.written)
    }

    /// Adds an entry that is durable once `written` Persists are.
    ///
    /// # Panics
    /// If the entry's term is below that of the entry before it: the caller must have compared them.
    pub(super) fn push(&mut self, entry: Entry, written: u64) {
        assert!(entry.term >= self.last().term, "terms never fall in a log");
        self.bytes += size(&entry.batch);
        self.entries.push_back(KeptEntry { term: entry.term, batch: Some(entry.batch), written });
    }

    /// Removes the entries from this index on.
    pub(super) fn truncate(&mut self, from: Sequence) {
        while self.last().index >= from
            && let Some(entry) = self.entries.pop_back()
        {
            self.bytes -= entry.batch.as_ref().map_or(0, size);
        }
        self.bare = self.bare.min(self.entries.len());
    }

    /// The last entry of this log that another log with the entry `other` may hold too: neither its index nor its term
    /// is above that of `other`. It may lie below the entries that this log still has.
    pub(super) fn last_possible(&self, other: Position) -> Position {
        let count = self.entries.partition_point(|entry| entry.term <= other.term);
        let mut index = self.index(count);
        if count == 0 && self.base.term > other.term {
            index = self.base.index.minus(1);
        }
        let index = index.min(other.index);
        self.position(index).unwrap_or(Position { term: other.term, index })
    }

    /// The entry before this index, and the entries from this index on: as many as fit into `bytes_max`, and one at
    /// least. `None` where one of the batches or the term before the first was dropped.
    pub(super) fn entries(
        &self,
        from: Sequence,
        bytes_max: usize,
    ) -> Option<(Position, Vec<Entry>)> {
        let previous = self.position(from.minus(1))?;
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut index = from;
        while let Some(entry) = self.entry(index) {
            let batch = entry.batch.as_ref()?;
            bytes += size(batch);
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(Entry { term: entry.term, batch: Arc::clone(batch) });
            index = index.next();
        }
        Some((previous, entries))
    }

    /// Drops the oldest batches up to this index until no more than so many bytes are kept.
    pub(super) fn drop_batches(&mut self, through: Sequence, bytes_max: usize) {
        while self.bytes > bytes_max && self.index(self.bare + 1) <= through {
            let Some(entry) = self.entries.get_mut(self.bare) else { break };
            self.bytes -= entry.batch.take().as_ref().map_or(0, size);
            self.bare += 1;
        }
    }

    /// Forgets entries up to this index whose batches were dropped.
    pub(super) fn forget(&mut self, through: Sequence) {
        while self.bare > 0 && self.base.index < through {
            let Some(entry) = self.entries.pop_front() else { break };
            self.bare -= 1;
            self.base = Position { term: entry.term, index: self.base.index.next() };
        }
    }
}

/// The bytes that an entry takes in memory and in a frame.
fn size(batch: &Arc<Batch>) -> usize {
    batch.bytes().len() + ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term: Term(term), index: Sequence(index) }
    }

    /// A log with an entry for each of these terms.
    fn log(terms: &[u64]) -> Log {
        let mut log = Log::new(Position::default());
        for (written, term) in (1..).zip(terms) {
            log.push(Entry { term: Term(*term), batch: Arc::new(Batch::null()) }, written);
        }
        log
    }

    #[test]
    fn the_later_term_is_more_up_to_date_and_in_one_term_the_longer_log() {
        assert!(at(3, 1) > at(2, 9));
        assert!(at(3, 2) > at(3, 1));
        assert!(at(0, 0) <= at(0, 0));
    }

    #[test]
    fn the_search_for_the_last_common_entry_skips_a_term_at_a_time() {
        let log = log(&[1, 1, 1, 4, 4, 5]);
        for (other, expected) in [
            (at(4, 6), at(4, 5)),
            (at(3, 6), at(1, 3)),
            (at(1, 2), at(1, 2)),
            (at(9, 6), at(5, 6)),
            (at(0, 6), at(0, 0)),
        ] {
            assert_eq!(log.last_possible(other), expected, "{other}");
        }
        let above = Log::new(at(5, 100));
        assert_eq!(above.last_possible(at(3, 100)), at(3, 99), "the entries at the base differ");
        assert_eq!(above.last_possible(at(5, 120)), at(5, 100));
    }

    #[test]
    fn a_log_drops_its_oldest_batches_first_and_keeps_the_positions_of_the_rest() {
        let mut log = log(&[1, 1, 2, 2, 3]);
        let each = log.bytes() / 5;
        log.forget(Sequence(5));
        assert_eq!(log.base(), at(0, 0), "nothing is forgotten that is still kept");
        log.drop_batches(Sequence(4), 2 * each);
        assert_eq!(log.bytes(), 2 * each);
        assert!(log.batch(Sequence(3)).is_none() && log.batch(Sequence(4)).is_some());
        assert_eq!(log.position(Sequence(2)), Some(at(1, 2)), "a dropped batch's term is known");
        assert!(log.entries(Sequence(3), usize::MAX).is_none());
        log.forget(Sequence(2));
        assert_eq!(log.base(), at(1, 2));
        assert_eq!(log.last(), at(3, 5));
        let (previous, entries) = log.entries(Sequence(4), usize::MAX).expect("entries 4 and 5");
        assert_eq!((previous, entries.len()), (at(2, 3), 2));
        log.drop_batches(Sequence(4), 0);
        assert!(log.batch(Sequence(5)).is_some(), "a batch that was not executed is not dropped");
    }

    #[test]
    fn a_removed_suffix_makes_room_for_another() {
        let mut log = log(&[1, 1, 2, 2]);
        log.truncate(Sequence(3));
        assert_eq!(log.last(), at(1, 2));
        log.push(Entry { term: Term(3), batch: Arc::new(Batch::null()) }, 9);
        assert!(log.holds(at(3, 3)) && !log.holds(at(2, 3)));
        assert_eq!((log.written(Sequence(2)), log.written(Sequence(3))), (2, 9));
        log.truncate(Sequence(0));
        assert_eq!((log.last(), log.bytes()), (at(0, 0), 0));
    }

    #[test]
    fn entries_are_taken_up_to_a_size_but_always_at_least_one() {
        let log = log(&[1, 1, 1]);
        let each = log.bytes() / 3;
        let count = |bytes| log.entries(Sequence(1), bytes).map(|(_, entries)| entries.len());
        assert_eq!([count(0), count(2 * each), count(9 * each)], [Some(1), Some(2), Some(3)]);
        assert_eq!(log.entries(Sequence(4), 0), Some((at(1, 3), Vec::new())), "nothing to send");
        assert_eq!(log.entries(Sequence(5), 0), None);
    }
}
