//! The tables of a replica's storage. Proofs of the state name them, so clients know them too.

/// The tables of both instances. A table's number identifies it in leaf digests and dirty rows, its name on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Facts of the instance itself: format, cluster, applied height.
    Meta = 0,
    /// Journal: the engine's records, by `engine::JournalKey`.
    Journal = 1,
    /// Ledger: height (u64 big endian) → header and results.
    Blocks = 2,
    /// Ledger: height → the batch's encoding.
    Bodies = 3,
    /// Ledger: height → the engine's commit certificate, opaque here.
    Commits = 4,
    /// Ledger: the newest stable checkpoint's certificate, and how each epoch ended.
    Checkpoints = 5,
    /// Replicated state: the key-value store.
    Store = 6,
    /// Replicated state: client and session tables.
    Sessions = 7,
    /// Replicated state: organizations, clients, membership, rejoins.
    Registry = 8,
    /// Nodes of the state trie, by path.
    Trie = 9,
    /// Leaves changed since a checkpoint, not yet in the trie.
    Dirty = 10,
    /// State that is being fetched, until it is swapped in, and the replica's own snapshot.
    Staging = 11,
    /// Proofs of misbehaviour.
    Evidence = 12,
    /// Replicated state, from cluster version 2 on: the counter of revisions, and the leases.
    Coordination = 13,
    /// The recent changes of keys, from cluster version 2 on.
    Changelog = 14,
}

impl Table {
    /// All tables, in the order of their numbers.
    pub const ALL: [Table; 15] = [
        Table::Meta,
        Table::Journal,
        Table::Blocks,
        Table::Bodies,
        Table::Commits,
        Table::Checkpoints,
        Table::Store,
        Table::Sessions,
        Table::Registry,
        Table::Trie,
        Table::Dirty,
        Table::Staging,
        Table::Evidence,
        Table::Coordination,
        Table::Changelog,
    ];

    /// The tables whose content the state root covers.
    pub const REPLICATED: [Table; 4] =
        [Table::Store, Table::Sessions, Table::Registry, Table::Coordination];

    /// The table's name on disk and in messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Table::Meta => "meta",
            Table::Journal => "journal",
            Table::Blocks => "blocks",
            Table::Bodies => "bodies",
            Table::Commits => "commits",
            Table::Checkpoints => "checkpoints",
            Table::Store => "store",
            Table::Sessions => "sessions",
            Table::Registry => "registry",
            Table::Trie => "trie",
            Table::Dirty => "dirty",
            Table::Staging => "staging",
            Table::Evidence => "evidence",
            Table::Coordination => "coordination",
            Table::Changelog => "changelog",
        }
    }
}

/// A storage failed or holds damaged data. The replica stops.
#[derive(Debug, Clone, thiserror::Error)]
#[error("storage {operation} failed at {location}: {reason}")]
pub struct StorageError {
    /// The operation that failed.
    pub operation: &'static str,
    /// The directory, table or key.
    pub location: String,
    /// The cause.
    pub reason: String,
}
