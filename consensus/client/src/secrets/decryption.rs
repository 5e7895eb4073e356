//! Decrypts what a keyring can, and says which read may help with the rest.

use conclave_crypto::envelope::{Envelope, is_marked};
use conclave_protocol::governance::extended::Operation;
use conclave_protocol::governance::seals::Seals;
use conclave_protocol::kv::HasEntries;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::sealing::Keyring;

/// A key with the value that the ledger has for it.
pub type Stored = (Vec<u8>, Vec<u8>);

/// Whether a value that was read is sealed, and whether the client could decrypt it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protection {
    /// Every organization can read it.
    #[default]
    Plain,
    /// It is sealed, and was decrypted.
    Readable,
    /// It is sealed, and the client has only its envelope.
    Unreadable,
}

/// The protection of a value after [`open_known`]. For a past value, `modified` is the revision that wrote it.
#[must_use]
pub fn protection(
    list: &Seals,
    key: &[u8],
    value: &[u8],
    modified: Option<Revision>,
) -> Protection {
    match list.over(key) {
        Some(seal) if modified.is_some_and(|it| it <= seal.since) => Protection::Plain,
        Some(_) if Envelope::parse(value).is_some() => Protection::Unreadable,
        Some(_) => Protection::Readable,
        None => Protection::Plain,
    }
}

/// Decrypts with the secrets that are known, and returns the envelopes that are left.
pub fn open_known<T: HasEntries + ?Sized>(keyring: &Keyring, result: &mut T) -> Vec<Stored> {
    let mut left = Vec::new();
    result.for_each_entry(&mut |key, value| {
        if is_marked(value) {
            match keyring.open(key, value) {
                Ok(Some(opening)) => *value = opening.value,
                Ok(None) | Err(_) => left.push((key.to_vec(), value.clone())),
            }
        }
    });
    left
}

/// The next read that may help to decrypt one of these values. `is_announced` says whether a quorum announces the keyring's list,
/// and `has_list` whether that was just read.
#[must_use]
pub fn missing(
    keyring: &Keyring,
    sealed: &[Stored],
    is_announced: bool,
    has_list: bool,
) -> Option<Operation> {
    let mut reads =
        sealed.iter().filter_map(|(key, value)| keyring.missing_to_read(key, value, is_announced));
    reads.find(|read| !has_list || *read != Operation::ListSeals)
}

/// Whether a list that was read replaces the known one. A stale read may lag, whereas an older list in any other shows a restore.
#[must_use]
pub fn replaces(list: &Seals, known: &Seals, is_stale: bool) -> bool {
    list != known && (!is_stale || list.changed > known.changed)
}
