//! Queries for pages, and their results. A page is a stretch of a range of keys as it was at one revision.
//!
//! Queries travel in a [`Question`], and wait for their height like any other read.
//! A replica may reply in several parts, whose tokens count up from that of the question.
//!
//! | field                                                    | bytes                                              |
//! |----------------------------------------------------------|----------------------------------------------------|
//! | [`Question::operations`]                                 | the nine bytes of [`PAGES`], and a [`PageBatch`]   |
//! | [`State::answer`](crate::outcome::State::answer) | the same nine bytes, and a [`PageReply`]           |

use super::read_batch::ReadResult;
use super::read_wire::{Consistency, Question};
use crate::kv::HasEntries;
use crate::kv::call::{Bounds, Entry, KeyRange, Range, Revision};
use crate::tagged::{self, PAGES};
use crate::types::Sequence;
use crate::wire::{self, FRAME_BYTES_MAX};
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};

/// The most queries in one batch.
pub const QUERIES_MAX: usize = 32;

/// How far a ledger has come. None of these numbers ever falls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tip {
    /// The height of its last block.
    pub height: Sequence,
    /// The current revision; 0 before the switch to cluster version 2.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
}

/// Asks for the first page of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageQuery {
    /// The keys.
    pub keys: KeyRange,
    /// The revision to read; `None` is the current one.
    pub revision: Option<Revision>,
    /// The most entries to return.
    pub entries_max: u64,
    /// Whether the keys after these entries are counted. Otherwise the page ends with its last entry.
    pub counts: bool,
    /// Whether entries have their values.
    pub values: bool,
    /// Returns only the keys that were created within these bounds.
    pub created: Bounds,
    /// Returns only the keys that were last modified within these bounds.
    pub modified: Bounds,
}

/// The first keys of a range. A page depends on nothing but its query and the revision that is read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The entries that the query selects, in key order.
    pub entries: Vec<PageEntry>,
    /// The number of keys that the page covers, selected or not.
    pub count: u64,
    /// Where the next page begins; `None` if this one covers the rest of the range.
    #[serde(with = "serde_bytes")]
    pub next: Option<Vec<u8>>,
}

/// An entry, with the heights by which transactions know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageEntry {
    /// The entry.
    pub entry: Entry,
    /// The height that created the key.
    pub create_height: Sequence,
    /// The height that last modified it.
    pub mod_height: Sequence,
}

/// The queries of one question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageBatch {
    /// Whether the client wants only the digests of large pages.
    pub digests: bool,
    /// The queries, each with a number that comes back with its result.
    pub queries: Vec<(u64, PageQuery)>,
}

/// The results of some queries of a batch, all from one state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageReply {
    /// The digest of the voters that decide the block after that state.
    pub members: Digest,
    /// That state.
    pub tip: Tip,
    /// The results, each with the number of its query.
    pub results: Vec<(u64, PageResult)>,
}

/// One replica's result for one query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageResult {
    /// The page, which is the same at all revisions in `since..=revision`.
    Page {
        /// The revision since which the page is known to be unchanged.
        since: Revision,
        /// The revision that was read.
        revision: Revision,
        /// A [`Page`] in canonical encoding, or its digest.
        content: ReadResult,
    },
    /// This replica has not reached the revision.
    Behind,
    /// This replica cannot undo the changes since the revision. Another one may.
    Dropped,
}

impl HasEntries for PageEntry {
    fn for_each_entry(&mut self, visit: &mut impl FnMut(&[u8], &mut Vec<u8>)) {
        self.entry.for_each_entry(visit);
    }
}

impl Tip {
    /// For each of the three numbers, the one at this place among those of `tips`, from the lowest on. They are ranked
    /// apart, since a liar's numbers need not belong together.
    #[must_use]
    pub fn nth_lowest(tips: impl Iterator<Item = Self> + Clone, place: usize) -> Option<Self> {
        let nth = |number: fn(Self) -> u64| {
            let mut numbers: Vec<u64> = tips.clone().map(number).collect();
            numbers.sort_unstable();
            numbers.get(place).copied()
        };
        Some(Self {
            height: Sequence(nth(|tip| tip.height.0)?),
            revision: Revision(nth(|tip| tip.revision.0)?),
            compacted: Revision(nth(|tip| tip.compacted.0)?),
        })
    }

    /// Whether none of its numbers is lower than that of `other`.
    #[must_use]
    pub fn has_reached(self, other: Self) -> bool {
        self.height >= other.height
            && self.revision >= other.revision
            && self.compacted >= other.compacted
    }
}

impl PageQuery {
    /// A query for no keys, whose reply tells only the tip.
    #[must_use]
    pub fn barrier() -> Self {
        Self::first(&Range::new(KeyRange { from: Vec::new(), to: Some(Vec::new()) }))
    }

    /// The first query for a range. [`Range::finish`] makes the result from the entries of all its pages.
    #[must_use]
    pub fn first(range: &Range) -> Self {
        let entries_max = if range.count_only {
            0
        } else if range.limit > 0 && range.is_in_key_order() {
            // One more shows whether the limit leaves any out.
            range.limit.saturating_add(1)
        } else {
            u64::MAX
        };
        Self {
            keys: range.keys.clone(),
            revision: range.revision,
            entries_max,
            counts: true,
            values: range.needs_values(),
            created: range.created,
            modified: range.modified,
        }
    }

    /// The query that follows this one, which has found `page` at `revision`; `None` after the last page.
    #[must_use]
    pub fn after(self, page: &Page, revision: Revision) -> Option<Self> {
        let keys = KeyRange { from: page.next.clone()?, to: self.keys.to };
        let entries_max = self.entries_max.saturating_sub(page.entries.len() as u64);
        (self.counts || entries_max > 0).then_some(Self {
            keys,
            revision: Some(revision),
            entries_max,
            ..self
        })
    }

    /// Whether a replica may have to pass many rows for it, or to undo many changes.
    #[must_use]
    pub fn may_take_long(&self) -> bool {
        !self.keys.is_empty() && (self.keys.single().is_none() || self.revision.is_some())
    }

    /// The most bytes that the query takes in a batch.
    #[must_use]
    pub fn wire_bytes(&self) -> usize {
        88 + self.keys.from.len() + self.keys.to.as_ref().map_or(0, Vec::len)
    }
}

impl PageBatch {
    /// The batch in a question's operations; `None` if there is none, or if it has too many queries.
    #[must_use]
    pub fn decode(operations: &[u8]) -> Option<Self> {
        let batch = wire::decode(tagged::body(PAGES, operations)?, FRAME_BYTES_MAX).ok();
        batch.filter(|batch: &Self| (1..=QUERIES_MAX).contains(&batch.queries.len()))
    }

    /// The question that asks these queries.
    #[must_use]
    pub fn question(&self, token: u64, consistency: Consistency) -> Question {
        Question { token, consistency, operations: self.encode() }
    }

    /// The operations of that question.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(PAGES, &wire::encode(self))
    }
}

impl PageReply {
    /// The reply in the bytes of an answer; `None` if they hold none.
    #[must_use]
    pub fn decode(answer: &[u8]) -> Option<Self> {
        let reply = wire::decode(tagged::body(PAGES, answer)?, FRAME_BYTES_MAX).ok();
        reply.filter(|reply: &Self| reply.results.len() <= QUERIES_MAX)
    }

    /// The bytes of an answer.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        tagged::join(PAGES, &wire::encode(self))
    }
}
