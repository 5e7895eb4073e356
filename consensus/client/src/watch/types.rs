//! The options of a watch and the updates that it yields.

use conclave_protocol::kv::call::{Event, KeyRange, Revision};
use std::sync::Arc;

/// Selects the changes that a watch yields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    /// The keys.
    pub range: KeyRange,
    /// The first revision, which may lie in the future. With `None` or 0 the watch begins after the current one.
    pub start: Option<Revision>,
    /// Whether events have the entry that they replaced. Without this option they may have it or not.
    pub prev_kv: bool,
    /// Whether the watch yields its progress after five seconds without an event.
    pub progress_notify: bool,
}

/// The name of a watch in its stream, chosen by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub u64);

/// The name of a stream: one ordered queue for the updates of any number of watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// An item of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// The next revision that changed keys of a watch.
    Events {
        /// The watch.
        watch: WatchId,
        /// The revision.
        revision: Revision,
        /// All its changes of those keys, in order; at least one.
        events: Vec<Arc<Event>>,
    },
    /// All events up to a revision have been yielded, and no later one. A watch may resume after it.
    Progress {
        /// The watch, or `None` for all watches of the stream, in reply to a request.
        watch: Option<WatchId>,
        /// The revision.
        revision: Revision,
    },
    /// The next events of a watch are no longer kept, and it has ended.
    Compacted {
        /// The watch.
        watch: WatchId,
        /// A revision at which a watch can start instead.
        compact_revision: Revision,
    },
}

impl WatchOptions {
    /// Watches these keys from now on.
    #[must_use]
    pub fn new(range: KeyRange) -> Self {
        Self { range, start: None, prev_kv: false, progress_notify: false }
    }

    /// Watches one key.
    #[must_use]
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self::new(KeyRange::key(key.as_ref()))
    }

    /// Watches the keys that begin with a prefix.
    #[must_use]
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::new(KeyRange::prefix(prefix.as_ref()))
    }

    /// Watches the keys in `from..to`.
    #[must_use]
    pub fn range(from: &[u8], to: Option<&[u8]>) -> Self {
        Self::new(KeyRange { from: from.to_vec(), to: to.map(<[u8]>::to_vec) })
    }

    /// Sets [`Self::start`].
    #[must_use]
    pub fn starting_at(self, revision: Revision) -> Self {
        Self { start: Some(revision), ..self }
    }

    /// Sets [`Self::prev_kv`].
    #[must_use]
    pub fn with_prev_kv(self) -> Self {
        Self { prev_kv: true, ..self }
    }

    /// Sets [`Self::progress_notify`].
    #[must_use]
    pub fn with_progress_notify(self) -> Self {
        Self { progress_notify: true, ..self }
    }
}
