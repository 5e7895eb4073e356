//! The keys and blocks that an extract covers, and the statement that a voter signs for each page.

use super::{ChangePlace, Cursor, Page, Selection};
use crate::kind;
use crate::kv::call::KeyRange;
use crate::message::BlockHeader;
use crate::types::{ReplicaId, Sequence, Timestamp};
use crate::wire;
use conclave_crypto::signature::Signable;
use conclave_crypto::{Digest, digest, mistake};
use serde::{Deserialize, Serialize};

/// The keys and the time of an extract.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The key, or the prefix.
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    /// Whether all keys are meant that begin with `key`.
    pub is_prefix: bool,
    /// Whether the [bookkeeping](super::Change::is_bookkeeping) of applications is left out.
    pub omits_bookkeeping: bool,
    /// The start of a period. Without one, the extract has the rows as they were at its end.
    pub start: Option<Edge>,
    /// The end.
    pub end: Edge,
}

/// A point between two blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// The last block before it; `None` at the start of the ledger.
    pub before: Option<BlockHeader>,
    /// If a time has named the point: that time, and the first block that is not earlier.
    pub date: Option<(Timestamp, BlockHeader)>,
}

/// A voter's statement that a page has all changes of a scope between two cursors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PageStatement {
    /// The digest of the present voters. It covers all earlier ones, so no change of members can be left out of an extract.
    voters: Digest,
    scope: Digest,
    /// `None` for the first page.
    start: Option<Cursor>,
    /// `None` for the last page.
    next: Option<Cursor>,
    changes: Digest,
    /// The voter.
    pub replica: ReplicaId,
}

impl Scope {
    /// Whether each date lies between its two blocks, and the end is not before the start. Check this before anything else.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_forward = self.start.as_ref().is_none_or(|it| it.height() <= self.end.height());
        is_forward && self.edges().all(Edge::is_valid)
    }

    /// The blocks that bound it.
    pub fn headers(&self) -> impl Iterator<Item = &BlockHeader> {
        self.edges().flat_map(|it| it.before.iter().chain(it.date.iter().map(|(_, next)| next)))
    }

    /// Its changes from a cursor on, or all of them; `None` if the cursor lies outside.
    #[must_use]
    pub fn selection(&self, start: Option<&Cursor>) -> Option<Selection> {
        let (key, last) = (self.key.clone(), self.end.height());
        let keys = if self.is_prefix { KeyRange::prefix(key) } else { KeyRange::key(key) };
        let whole = match &self.start {
            None => Selection::Rows { keys, at: last },
            Some(edge) => {
                let from = ChangePlace::start_of(edge.height().next());
                Selection::Period { keys, from, through: last }
            }
        };
        match start {
            Some(cursor) => whole.rest(cursor),
            None => Some(whole),
        }
    }

    /// Removes what it leaves out from a page of its selection.
    pub fn filter(&self, page: &mut Page) {
        page.changes.retain(|it| !(self.omits_bookkeeping && it.is_bookkeeping()));
    }

    fn edges(&self) -> impl Iterator<Item = &Edge> {
        self.start.iter().chain([&self.end])
    }
}

impl Edge {
    /// The height of the last block before it.
    #[must_use]
    pub fn height(&self) -> Sequence {
        self.before.as_ref().map_or(Sequence(0), |it| it.height)
    }

    fn is_valid(&self) -> bool {
        let Some(next) = self.height().0.checked_add(1) else { return false };
        self.date.as_ref().is_none_or(|(time, after)| {
            let is_between = self.before.as_ref().is_none_or(|it| it.timestamp < *time)
                && *time <= after.timestamp;
            after.height.0 == next && (is_between || mistake!("extract-of-any-date"))
        })
    }
}

impl PageStatement {
    /// The statement on a page whose list of changes has this encoding.
    #[must_use]
    pub fn new(
        (voters, replica): (Digest, ReplicaId),
        scope: &Scope,
        [start, next]: [Option<&Cursor>; 2],
        changes: &[u8],
    ) -> Self {
        let mut statement = Self {
            voters,
            scope: digest("extract-scope", &[&wire::encode(scope)]),
            start: start.cloned(),
            next: next.cloned(),
            changes: digest("extract-changes", &[changes]),
            replica,
        };
        if mistake!("extract-scope-not-signed") {
            statement.scope = Digest::ZERO;
        }
        if mistake!("extract-start-not-signed") {
            statement.start = None;
        }
        if mistake!("extract-end-not-signed") {
            statement.next = None;
        }
        if mistake!("extract-rows-not-signed") {
            statement.changes = Digest::ZERO;
        }
        statement
    }
}

impl Signable for PageStatement {
    const KIND: u8 = kind::PAGE;
    fn epoch(&self) -> u64 {
        0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}
