//! The numbers of keys that listings have left to read.
//!
//! etcd's clients list a range in pages, all at one revision, and each reply has the number of all keys that follow. Counting them
//! for each page would cost the square of the range's size. The number for one revision never changes, so a client remembers it.

use conclave_protocol::kv::call::{Bounds, KeyRange, Range, RangeResult, Revision};
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// The most listings that are remembered at once.
const LISTINGS_MAX: usize = 256;

/// The number of keys in a range at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RangeCount {
    pub(crate) revision: Revision,
    pub(crate) keys: KeyRange,
    pub(crate) count: u64,
}

/// The rest of each listing, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct RangeCounts(Mutex<VecDeque<RangeCount>>);

impl RangeCounts {
    /// Takes the smallest counted range that ends with this page's, and includes it.
    pub(crate) fn take(&self, page: &Range) -> Option<RangeCount> {
        let revision = page.revision.filter(|_| is_page(page))?;
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fitting = known.iter().enumerate().filter(|(_, it)| {
            it.revision == revision && it.keys.to == page.keys.to && it.keys.from <= page.keys.from
        });
        let (index, _) = fitting.max_by_key(|(_, it)| &it.keys.from)?;
        known.remove(index)
    }

    /// Remembers how many keys there are from the last one that was read on, at this revision.
    pub(crate) fn keep(&self, page: &Range, revision: Revision, result: &RangeResult) {
        let Some(last) = result.entries.last().filter(|_| result.more && is_page(page)) else {
            return;
        };
        let keys = KeyRange { from: last.key.clone(), to: page.keys.to.clone() };
        let count = result.count.saturating_sub(result.entries.len() as u64 - 1);
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() == LISTINGS_MAX {
            known.pop_front();
        }
        known.push_back(RangeCount { revision, keys, count });
    }
}

/// Whether a read returns just the first keys of its range.
fn is_page(range: &Range) -> bool {
    let selects_all = [range.created, range.modified] == [Bounds::default(); 2];
    range.limit > 0 && range.is_in_key_order() && !range.count_only && selects_all
}
