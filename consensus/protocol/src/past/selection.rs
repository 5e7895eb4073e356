//! What a reader asks of the past, and the pages in which it gets that.

use super::{Change, ChangePlace};
use crate::kv::call::KeyRange;
use crate::types::{RequestPosition, Sequence, Timestamp};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::fmt;

/// A point between two blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// After all writes that have been acknowledged.
    Now,
    /// After the block at this height.
    After(Sequence),
    /// After all blocks that are earlier than this time.
    Before(Timestamp),
}

/// A list of changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// The last put of each key that existed after a block, in the order of the keys.
    Rows {
        /// The keys.
        keys: KeyRange,
        /// The block.
        at: Sequence,
    },
    /// All changes of a period, the oldest first.
    Period {
        /// The keys.
        keys: KeyRange,
        /// The first place.
        from: ChangePlace,
        /// The last block.
        through: Sequence,
    },
}

/// A point within a [`Selection`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cursor {
    /// Of rows.
    Key(ByteBuf),
    /// Of a period.
    Place(ChangePlace),
}

/// The beginning of a [`Selection`]. It may be empty although more follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// All changes before `next`.
    pub changes: Vec<Change>,
    /// In a period, the votes that have ended leases in a full block. Each may have deleted keys that no result lists.
    pub full_votes: Vec<RequestPosition>,
    /// Where the rest begins; `None` if there is no rest.
    pub next: Option<Cursor>,
}

impl Selection {
    /// The keys.
    #[must_use]
    pub fn keys(&self) -> &KeyRange {
        let (Self::Rows { keys, .. } | Self::Period { keys, .. }) = self;
        keys
    }

    /// The highest block that it needs.
    #[must_use]
    pub fn height(&self) -> Sequence {
        let (Self::Rows { at: height, .. } | Self::Period { through: height, .. }) = self;
        *height
    }

    /// Where a period begins; `None` for rows.
    #[must_use]
    pub fn first_place(&self) -> Option<ChangePlace> {
        if let Self::Period { from, .. } = self { Some(*from) } else { None }
    }

    /// The part from this cursor on; `None` unless the cursor lies behind its beginning, and within it.
    #[must_use]
    pub fn rest(&self, cursor: &Cursor) -> Option<Self> {
        let mut rest = self.clone();
        match (&mut rest, cursor) {
            (Self::Rows { keys, .. }, Cursor::Key(key))
                if **key > keys.from && keys.contains(key) =>
            {
                keys.from = key.to_vec();
            }
            (Self::Period { from, through, .. }, Cursor::Place(place))
                if place > from && place.position.height <= *through =>
            {
                *from = *place;
            }
            _ => return None,
        }
        Some(rest)
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rows { at, .. } => write!(f, "the keys as of block {at}"),
            Self::Period { from, through, .. } => {
                write!(f, "the changes of blocks {} to {through}", from.position.height)
            }
        }
    }
}

impl Page {
    /// Whether two pages of one selection have the same before `end`, which is the end of the selection if it is `None`.
    #[must_use]
    pub fn agrees_before(&self, other: &Self, end: Option<&Cursor>) -> bool {
        let changes = |page| Self::changes_before(page, end);
        let votes = |page| Self::votes_before(page, end);
        changes(self).eq(changes(other)) && votes(self).eq(votes(other))
    }

    /// Whether it ends at `end` or later.
    #[must_use]
    pub fn reaches(&self, end: Option<&Cursor>) -> bool {
        self.next.as_ref().is_none_or(|next| end.is_some_and(|end| next >= end))
    }

    /// Lets it end at `end`, if it reaches that far.
    pub fn cut(&mut self, end: &Cursor) {
        if self.reaches(Some(end)) {
            self.changes.truncate(self.changes_before(Some(end)).count());
            self.full_votes.truncate(self.votes_before(Some(end)).count());
            self.next = Some(end.clone());
        }
    }

    /// Whether it has the same as another page of its selection on the part that both cover.
    #[must_use]
    pub fn agrees_with(&self, other: &Self) -> bool {
        let shorter = if self.reaches(other.next.as_ref()) { other } else { self };
        self.agrees_before(other, shorter.next.as_ref())
    }

    /// Whether it has nothing beyond its own end.
    #[must_use]
    pub fn is_within_its_end(&self) -> bool {
        self.changes_before(self.next.as_ref()).count() == self.changes.len()
            && self.votes_before(self.next.as_ref()).count() == self.full_votes.len()
    }

    fn changes_before<'a>(&'a self, end: Option<&'a Cursor>) -> impl Iterator<Item = &'a Change> {
        self.changes.iter().filter(move |change| match end {
            Some(Cursor::Key(key)) => change.key < **key,
            Some(Cursor::Place(place)) => change.place < *place,
            None => true,
        })
    }

    /// A vote belongs to the page that has its first step.
    fn votes_before<'a>(&'a self, end: Option<&'a Cursor>) -> impl Iterator<Item = ChangePlace> {
        let places = self.full_votes.iter().map(|&position| ChangePlace { position, step: 0 });
        places.filter(move |place| end.is_none_or(|end| Cursor::Place(*place) < *end))
    }
}
