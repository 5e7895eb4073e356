//! The home of a client or owner whose key is new, and so is not in the genesis.
//!
//! | file           | content                                                  |
//! |----------------|----------------------------------------------------------|
//! | `key`          | the private key                                          |
//! | `client.join`  | its [join file](crate::genesis::join_file), to be sent to an admin or owner |
//! | `genesis.toml` | a copy of the genesis                                    |
//! | `members.json` | the [members](crate::home::members_file), if they have changed |
//! | `client.toml`  | see [`client_config`] |
//!
//! The home refers to nothing outside itself, so it can be moved to another machine.

use crate::error::ConfigError;
use crate::files::{
    HomePaths, create_directory, create_private_directory, is_of_the_file_system, write_file,
};
use crate::genesis::text::quoted;
use crate::genesis::{join_file, text::render};
use crate::home::client_config::{self, ClientConfig};
use crate::home::members_file::MembersFile;
use conclave_consensus::common::join::Join;
use conclave_consensus::common::membership::Genesis;
use conclave_crypto::signature::Signed;
use conclave_crypto::{Digest, SecretKey};
use std::fs;
use std::path::Path;

/// The name of the client's own join file in its home.
pub const JOIN_FILE_NAME: &str = "client.join";

/// The options of [`create`].
#[derive(Clone, Copy, Debug)]
pub struct ClientOptions<'a> {
    /// The genesis.
    pub genesis: &'a Genesis,
    /// The members since then.
    pub members: &'a MembersFile,
    /// The client's organization.
    pub organization: &'a str,
}

/// Makes a key and its home, and returns the key's statement.
///
/// # Errors
/// When the organization's name is not valid, the directory is not empty, or something cannot be written.
pub fn create(home: &Path, options: &ClientOptions<'_>) -> Result<Signed<Join>, ConfigError> {
    create_with(home, options, sign_for_any_use)
}

/// As [`create`], for a key that can only become an owner.
///
/// # Errors
/// As [`create`].
pub fn create_owner(home: &Path, options: &ClientOptions<'_>) -> Result<Signed<Join>, ConfigError> {
    create_with(home, options, Join::sign_for_owner)
}

/// Signs the statement of a key and its organization.
type Sign = fn(&SecretKey, &str) -> Signed<Join>;

pub(crate) fn sign_for_any_use(key: &SecretKey, organization: &str) -> Signed<Join> {
    Join::sign(key, organization, None)
}

fn create_with(
    home: &Path,
    options: &ClientOptions<'_>,
    sign: Sign,
) -> Result<Signed<Join>, ConfigError> {
    let ClientOptions { genesis, members, organization } = *options;
    let organization = join_file::organization_name(organization)?;
    let mut entries = fs::read_dir(home).into_iter().flatten().flatten();
    if entries.any(|entry| !is_of_the_file_system(&entry)) {
        return Err(ConfigError::Exists {
            path: home.to_path_buf(),
            what: "is not empty",
            advice: "a home is never overwritten: choose another directory, or use this one as it is",
        });
    }
    create_private_directory(home)?;
    write_file(&home.join("genesis.toml"), &render(genesis))?;
    members.store(home, genesis)?;
    write_with_new_key(home, genesis.cluster(), "genesis.toml", &organization, sign)
}

/// Makes a key, its join file and `client.toml`, which finds the genesis at the path `genesis`.
pub(crate) fn write_with_new_key(
    home: &Path,
    cluster: Digest,
    genesis: &str,
    organization: &str,
    sign: Sign,
) -> Result<Signed<Join>, ConfigError> {
    let key = SecretKey::generate();
    let join = sign(&key, organization);
    create_private_directory(home)?;
    key.write_pem(home.join("key"))?;
    join_file::save(home.join(JOIN_FILE_NAME), &join)?;
    write_client(home, cluster, &HomePaths { genesis: genesis.to_owned(), key: "key".to_owned() })?;
    Ok(join)
}

/// Makes a client's home.
pub(crate) fn write_client(
    home: &Path,
    cluster: Digest,
    place: &HomePaths,
) -> Result<(), ConfigError> {
    create_directory(home)?;
    write_file(&home.join(client_config::FILE_NAME), &client_text(cluster, place))
}

fn client_text(cluster: Digest, place: &HomePaths) -> String {
    format!(
        "# A client. Paths are relative to this file's directory.\n\n\
         # The genesis that all members share, and the cluster id that it must have.\n\
         genesis = {genesis}\n\
         cluster = \"{cluster}\"\n\
         # The private key; its public half is the client's identity.\n\
         key = {key}\n\
         # Where the session of the last process is remembered, so that the next one can close it.\n\
         session = \"session.json\"\n\
         # How long a command waits for its reply, unless --timeout says otherwise.\n\
         timeout_ms = {timeout}\n\n\
         # Where replicas serve clients now, by id, if not where the genesis says.\n\
         # [addresses]\n\
         # 2 = \"node2.example.org:27101\"\n",
        genesis = quoted(&place.genesis),
        key = quoted(&place.key),
        timeout = ClientConfig::TIMEOUT_MS,
    )
}
