//! A replica's entry and keys where the genesis no longer says them.
//!
//! | file           | content                                                                                  |
//! |----------------|------------------------------------------------------------------------------------------|
//! | `replica.join` | the replica's own [join file](crate::genesis::join_file), if it joined later or has another key   |
//! | `next-key`     | the private key of a rotation, until the epoch with that key has begun                   |

use crate::error::ConfigError;
use crate::files::{complete, partial};
use crate::genesis::join_file;
use crate::home::file_names;
use crate::home::node_config::{self, NodeConfig};
use crate::home::owner_file::OwnerFile;
use conclave_crypto::SecretKey;
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::membership::Member;
use std::fs;
use std::path::Path;

/// The name of the replica's own join file in its home.
pub const JOIN_FILE_NAME: &str = file_names::REPLICA_JOIN;
/// The name of the next key in a node's home.
pub const NEXT_KEY_NAME: &str = file_names::NEXT_KEY;

/// Reads the next key of a home, if its operator has put one there.
///
/// # Errors
/// When the file cannot be read or holds no key.
pub fn next_key(home: impl AsRef<Path>) -> Result<Option<SecretKey>, ConfigError> {
    node_config::next_key(home.as_ref())
}

/// Ends a rotation: the next key takes the place of the old one, whose owner notice is withdrawn. `member` is the replica's entry in the epoch that has
/// begun. Returns whether that entry has the home's next key; if not, nothing changes.
///
/// The home loads after a crash at any point, and with the new key even if the old one cannot be overwritten.
///
/// # Errors
/// When a file cannot be read or written.
pub fn finish_rotation(home: impl AsRef<Path>, member: &Member) -> Result<bool, ConfigError> {
    let home = home.as_ref();
    let Some(key) = next_key(home)?.filter(|key| key.public() == member.key) else {
        return Ok(false);
    };
    OwnerFile::withdraw(home)?;
    save_entry(home, &key, member)?;
    // The key file may lie on another file system than the home, so the next key is copied and not renamed.
    let path = NodeConfig::load(home)?.key;
    let _ = fs::remove_file(partial(&path));
    key.write_pem(partial(&path))?;
    complete(&path)?;
    let path = home.join(NEXT_KEY_NAME);
    fs::remove_file(&path).map_err(|source| ConfigError::Write { path, source })?;
    Ok(true)
}

/// Writes the replica's own join file.
pub(super) fn save_entry(home: &Path, key: &SecretKey, member: &Member) -> Result<(), ConfigError> {
    let Member { id, address, client_address, .. } = member.clone();
    let join = Join::sign(key, &member.organization, Some(Seat { id, address, client_address }));
    join_file::save(home.join(JOIN_FILE_NAME), &join)
}
