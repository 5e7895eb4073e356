//! Finds the watchers of a key without looking at the others: an interval tree, laid out in a sorted array.

use conclave_protocol::kv::call::KeyRange;
use std::ops::Range;

/// Ranges of keys, each with its owner.
pub(super) struct RangeIndex<T> {
    /// In order. The middle one of a span is the root of that span's tree.
    ranges: Vec<(KeyRange, T)>,
    /// For each root, the range of its tree that ends last. Empty after a change, until the next search.
    last_ending: Vec<usize>,
}

impl<T: Copy + Ord> RangeIndex<T> {
    pub(super) fn new() -> Self {
        Self { ranges: Vec::new(), last_ending: Vec::new() }
    }

    pub(super) fn insert(&mut self, range: KeyRange, owner: T) {
        let (Ok(at) | Err(at)) = self.locate(&range, owner);
        self.ranges.insert(at, (range, owner));
        self.last_ending.clear();
    }

    pub(super) fn remove(&mut self, range: &KeyRange, owner: T) {
        if let Ok(at) = self.locate(range, owner) {
            self.ranges.remove(at);
            self.last_ending.clear();
        }
    }

    /// The owners of the ranges that contain a key, in order.
    pub(super) fn owners(&mut self, key: &[u8]) -> Vec<T> {
        let all = 0..self.ranges.len();
        if self.last_ending.is_empty() {
            self.last_ending.resize(all.len(), 0);
            self.build(all.clone());
        }
        let mut found = Vec::new();
        self.search(all, key, &mut found);
        found.sort_unstable();
        found
    }

    fn locate(&self, range: &KeyRange, owner: T) -> Result<usize, usize> {
        self.ranges.binary_search_by(|(held, by)| (held, *by).cmp(&(range, owner)))
    }

    fn build(&mut self, span: Range<usize>) -> Option<usize> {
        let root = root(&span)?;
        let candidates = [self.build(span.start..root), Some(root), self.build(root + 1..span.end)];
        let end = |at: &usize| (self.ranges[*at].0.to.is_none(), &self.ranges[*at].0.to);
        let last = candidates.into_iter().flatten().max_by_key(end)?;
        self.last_ending[root] = last;
        Some(last)
    }

    fn search(&self, span: Range<usize>, key: &[u8], found: &mut Vec<T>) {
        let Some(root) = root(&span) else { return };
        if self.ranges[self.last_ending[root]].0.to.as_deref().is_some_and(|end| end <= key) {
            return;
        }
        self.search(span.start..root, key, found);
        let (range, owner) = &self.ranges[root];
        if range.from.as_slice() <= key {
            found.extend(range.contains(key).then_some(*owner));
            self.search(root + 1..span.end, key, found);
        }
    }
}

fn root(span: &Range<usize>) -> Option<usize> {
    (!span.is_empty()).then(|| span.start.midpoint(span.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_finds_exactly_the_ranges_that_contain_a_key() {
        let range = |owner: u8| KeyRange {
            from: vec![owner.wrapping_mul(37)],
            to: (!owner.is_multiple_of(16)).then(|| vec![owner.wrapping_mul(41)]),
        };
        let mut index = RangeIndex::new();
        (0..100).for_each(|owner| index.insert(range(owner), owner));
        for first in (0..=100).step_by(10) {
            (0..first).for_each(|owner| index.remove(&range(owner), owner));
            for key in 0..=u8::MAX {
                let expected = (first..100).filter(|owner| range(*owner).contains(&[key]));
                assert_eq!(index.owners(&[key]), expected.collect::<Vec<_>>());
            }
        }
    }
}
