//! A few ranges that cover those of any number of watchers, so that a replica matches a change by one binary search.

use crate::kv::call::KeyRange;
use crate::kv::prefix_end;
use serde::{Deserialize, Serialize};

/// The most ranges of a filter.
pub(crate) const RANGES_MAX: usize = 64;

/// The longest bound of such a range, bytes.
pub(crate) const BOUND_BYTES_MAX: usize = 256;

/// Selects the changes that a feed carries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// The keys: ranges that are not empty and do not overlap, in order.
    pub ranges: Vec<KeyRange>,
    /// Whether a change comes with the entry that it replaced.
    pub previous: bool,
}

impl Filter {
    /// A valid filter that passes all keys of these ranges. If they are too many, it also passes the keys between those
    /// neighbours that have the longest prefix in common.
    #[must_use]
    pub fn covering<'a>(ranges: impl IntoIterator<Item = &'a KeyRange>, previous: bool) -> Self {
        let mut ranges: Vec<KeyRange> =
            ranges.into_iter().filter(|range| !range.is_empty()).map(shortened).collect();
        ranges.sort();
        ranges.dedup_by(|next, range| {
            let touches = range.to.as_ref().is_none_or(|to| *to >= next.from);
            if touches && !range.covers(next) {
                range.to = next.to.take();
            }
            touches
        });
        let shared = |gap: &usize| {
            let (before, after) = (&ranges[gap - 1].from, &ranges[*gap].from);
            before.iter().zip(after).take_while(|(one, other)| one == other).count()
        };
        let mut gaps: Vec<usize> = (1..ranges.len()).collect();
        gaps.sort_by_cached_key(shared);
        gaps.truncate(RANGES_MAX - 1);
        let mut joined: Vec<KeyRange> = Vec::new();
        for (index, range) in ranges.into_iter().enumerate() {
            match joined.last_mut() {
                Some(last) if !gaps.contains(&index) => last.to = range.to,
                Some(_) | None => joined.push(range),
            }
        }
        Self { ranges: joined, previous }
    }

    /// Whether it keeps the limits and the order.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_short = |range: &KeyRange| {
            range.from.len().max(range.to.as_ref().map_or(0, Vec::len)) <= BOUND_BYTES_MAX
        };
        let precedes =
            |one: &KeyRange, next: &KeyRange| one.to.as_ref().is_some_and(|to| *to <= next.from);
        self.ranges.len() <= RANGES_MAX
            && self.ranges.iter().all(|range| is_short(range) && !range.is_empty())
            && self.ranges.is_sorted_by(precedes)
    }

    /// Whether it passes the changes of a key.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.last_from(key).is_some_and(|range| range.contains(key))
    }

    /// Whether it passes the changes of all keys of a range.
    #[must_use]
    pub fn covers(&self, keys: &KeyRange) -> bool {
        keys.is_empty() || self.last_from(&keys.from).is_some_and(|range| range.covers(keys))
    }

    /// The last range that begins at or before a key.
    fn last_from(&self, key: &[u8]) -> Option<&KeyRange> {
        self.ranges[..self.ranges.partition_point(|range| range.from.as_slice() <= key)].last()
    }
}

/// The least range with short bounds that covers this one.
fn shortened(KeyRange { from, to }: &KeyRange) -> KeyRange {
    let to = match to {
        Some(to) if to.len() > BOUND_BYTES_MAX => prefix_end(&to[..BOUND_BYTES_MAX]),
        Some(_) | None => to.clone(),
    };
    KeyRange { from: from[..from.len().min(BOUND_BYTES_MAX)].to_vec(), to }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_covers_any_ranges_and_keeps_distant_ones_apart() {
        let mut ranges: Vec<_> =
            (0..1000).map(|number| KeyRange::key(format!("a/{number}"))).collect();
        ranges.extend([KeyRange::prefix("a/1"), KeyRange::prefix("m"), KeyRange::key("m/1")]);
        ranges.extend([KeyRange::key([b'x'; 4096]), KeyRange::key([0xff; 300])]);
        ranges.push(KeyRange { from: b"q".to_vec(), to: Some(b"b".to_vec()) });
        let filter = Filter::covering(&ranges, false);
        assert!(filter.is_valid());
        assert_eq!(filter.ranges.len(), RANGES_MAX);
        assert!(ranges.iter().all(|range| filter.covers(range)));
        assert!(filter.contains(b"m/2") && filter.contains(&[b'x'; 4096]));
        assert!(!filter.contains(b"c") && !filter.contains(b"q") && !filter.contains(b""));
        assert!(!filter.covers(&KeyRange::ALL));
    }

    #[test]
    fn a_filter_with_overlapping_empty_long_or_too_many_ranges_is_invalid() {
        let empty = KeyRange { from: b"a".to_vec(), to: Some(b"a".to_vec()) };
        for ranges in [
            vec![KeyRange::ALL, KeyRange::key("a")],
            vec![KeyRange::key("b"), KeyRange::key("a")],
            vec![empty],
            vec![KeyRange::key([0; BOUND_BYTES_MAX])],
            (0..=RANGES_MAX as u8).map(|byte| KeyRange::key([byte])).collect(),
        ] {
            assert!(!Filter { ranges, previous: false }.is_valid());
        }
    }
}
