//! The causes of storage errors. RocksDB's C interface reports an error as text, and only this file interprets that text.

/// The cause of a storage error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StorageCause {
    /// Only a newer RocksDB understands a file.
    NewerRocksDb,
    /// A file is damaged.
    Damage,
    /// A process has the instance open.
    Locked,
    /// A file of the instance is gone.
    MissingFile,
    /// The process may open no more files.
    TooManyFiles,
    /// The disk is full.
    NoSpace,
    /// Any other cause.
    Other,
}

impl StorageCause {
    /// The cause that RocksDB or the system names in these words.
    pub(crate) fn of(reason: &str) -> Self {
        if reason.starts_with("Not implemented:") || is_of_newer_rocksdb(reason) {
            Self::NewerRocksDb
        } else if reason.starts_with("Corruption:") {
            Self::Damage
        } else if is_locked(reason) {
            Self::Locked
        } else if reason.starts_with("IO error:") && reason.ends_with("No such file or directory") {
            Self::MissingFile
        } else {
            Self::shortage_in(reason).unwrap_or(Self::Other)
        }
    }

    fn shortage_in(words: &str) -> Option<Self> {
        if words.contains("Too many open files") {
            Some(Self::TooManyFiles)
        } else {
            words.contains("No space left").then_some(Self::NoSpace)
        }
    }

    /// The cause in a message that quotes such words after an operation and a path. A path can mislead it, so it serves
    /// for advice only. A shortage comes first, because RocksDB may report a file that it could not open as damaged.
    pub(crate) fn quoted_in(message: &str) -> Self {
        let cause = Self::shortage_in(message).unwrap_or_else(|| Self::of(message));
        if cause == Self::Other && message.contains("Corruption: ") { Self::Damage } else { cause }
    }

    /// The operator's remedy for a shortage of files or space.
    pub(crate) fn remedy(self) -> Option<&'static str> {
        match self {
            Self::TooManyFiles => Some(
                "let the process open more files (LimitNOFILE in a systemd unit, or ulimit -n)",
            ),
            Self::NoSpace => Some("free up disk space (df -h) and inodes (df -i)"),
            Self::NewerRocksDb | Self::Damage | Self::Locked | Self::MissingFile | Self::Other => {
                None
            }
        }
    }
}

/// Whether RocksDB found a lock. Only the beginning of its text shows that, since any path may contain the word.
fn is_locked(reason: &str) -> bool {
    reason.starts_with("IO error: lock hold by current process")
        // A file system without locks is another matter.
        || (reason.starts_with("IO error: While lock file: ") && !reason.ends_with("No locks available"))
}

/// Whether RocksDB calls a file damaged that only a newer RocksDB understands: a table file, a blob file, or the
/// manifest, which lists both.
///
/// Damage in just those bytes looks the same. Then the operator is told to use a newer build, and nothing is lost.
fn is_of_newer_rocksdb(reason: &str) -> bool {
    const SIGNS: [&str; 4] = [
        "unsupported format_version",
        "Unknown Footer version",
        "Unknown header version",
        "unsupported critical custom field",
    ];
    SIGNS.iter().any(|sign| reason.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_of_an_error_counts_and_not_the_words_in_its_path() {
        for (reason, cause) in [
            ("Corruption: block checksum mismatch in /a/7.sst", StorageCause::Damage),
            ("Corruption: Unknown Footer version", StorageCause::NewerRocksDb),
            (
                "IO error: While lock file: /a/LOCK: Resource temporarily unavailable",
                StorageCause::Locked,
            ),
            ("IO error: While lock file: /a/LOCK: No locks available", StorageCause::Other),
            (
                "IO error: While open: /a/7.sst: No such file or directory",
                StorageCause::MissingFile,
            ),
            ("IO error: While open: /lock/7.sst: Too many open files", StorageCause::TooManyFiles),
            ("No space left on device (os error 28)", StorageCause::NoSpace),
            ("IO error: While open: /Corruption: Permission denied", StorageCause::Other),
        ] {
            assert_eq!(StorageCause::of(reason), cause, "{reason}");
        }
        assert_eq!(
            StorageCause::quoted_in("storage read failed at /a: Corruption: bad block"),
            StorageCause::Damage
        );
    }

    #[test]
    fn a_shortage_that_is_reported_as_damage_gets_the_advice_for_a_shortage() {
        let reason = "Corruption: IO error: While open: /a/7.sst: Too many open files";
        assert_eq!(StorageCause::quoted_in(reason), StorageCause::TooManyFiles);
    }
}
