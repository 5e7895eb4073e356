//! The home of a client or owner whose key is not in the genesis.
//!
//! | file           | content                                                  |
//! |----------------|----------------------------------------------------------|
//! | `key`          | the key, of any [kind](client_key)                       |
//! | `client.join`  | its [join file](crate::genesis::join_file), to be sent to an admin or owner |
//! | `genesis.toml` | a copy of the genesis                                    |
//! | `members.json` | the [members](crate::home::members_file), if they have changed |
//! | `members.verified` | the digest of the members file that this home has verified |
//! | `client.toml`  | see [`client_config`] |
//!
//! The home refers to nothing outside itself, so it can be moved to another machine.

use crate::client_key::{self, KeySource, UnwrittenKey};
use crate::error::ConfigError;
use crate::files::{
    HomePaths, create_directory, create_private_directory, is_of_the_file_system, write_file,
};
use crate::genesis::join_file;
use crate::genesis::text::{quoted, render};
use crate::home::client_config::{self, ClientConfig};
use crate::home::file_names;
use crate::home::members_file::MembersFile;
use conclave_crypto::signature::Signed;
use conclave_crypto::{Digest, PublicKey, SecretKey};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Genesis;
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
    /// Where the key comes from. A file is copied unless it is `HOME/key`.
    pub key: KeySource<'a>,
    /// Whether the key can only become an owner.
    pub only_owner: bool,
}

/// Makes a home with its key, and returns the key's statement.
///
/// # Errors
/// When the organization's name is not valid, the directory is not empty, something cannot be written, or the given key cannot be
/// read or is a replica's. A wrong passphrase or a failing agent leaves nothing behind.
pub fn create(home: &Path, options: &ClientOptions<'_>) -> Result<Signed<Join>, ConfigError> {
    let ClientOptions { genesis, members, organization, key, only_owner } = *options;
    let given = match key {
        KeySource::File(file) => Some(given_key(options, file)?),
        KeySource::New | KeySource::NewWithPassphrase => None,
    };
    let organization = join_file::organization_name(organization)?;
    require_vacant(home, given)?;
    let new = UnwrittenKey::new(home, key)?;
    let join = if only_owner {
        Join::try_sign_for_owner(&new.key, &organization)?
    } else {
        Join::try_sign(&new.key, &organization, None)?
    };
    new.write(home)?;
    write_file(&home.join("genesis.toml"), &render(genesis))?;
    members.store(home, genesis)?;
    write_beside_key(home, genesis.cluster(), "genesis.toml", join)
}

/// The public key of a file, unless it is a replica's or another organization's.
fn given_key(options: &ClientOptions<'_>, file: &Path) -> Result<PublicKey, ConfigError> {
    let key = client_key::public(file)?;
    let replicas = options.members.replicas(options.genesis);
    let mut replicas = replicas.iter().chain(&options.genesis.membership.members);
    if let Some(member) = replicas.find(|member| member.key == key) {
        let message = format!(
            "this is a key of replica {}, whose home `conclave-node init --restore` makes",
            member.id
        );
        return Err(ConfigError::Invalid { path: file.to_path_buf(), line: None, message });
    }
    let listed = options.genesis.clients.iter().find(|client| client.key == key);
    if let Some(client) = listed.filter(|client| client.organization != options.organization) {
        let message = format!(
            "the genesis gives this key to {}; correct --organization",
            client.organization
        );
        return Err(ConfigError::Invalid { path: file.to_path_buf(), line: None, message });
    }
    Ok(key)
}

/// Tells somebody who repeats an `init` that the first one has worked.
pub(super) fn refuse_home(home: &Path) -> Result<(), ConfigError> {
    let mut files = [file_names::NODE, file_names::CLIENT].map(|name| home.join(name)).into_iter();
    files.find(|file| file.exists()).map_or(Ok(()), |path| {
        Err(ConfigError::Exists {
            path,
            what: "is already there, so this home has been made",
            advice: "a home is never overwritten: use it as it is, or choose another --home",
        })
    })
}

/// Signs the statement of a key and its organization.
type Sign = fn(&SecretKey, &str) -> Signed<Join>;

pub(crate) fn sign_for_any_use(key: &SecretKey, organization: &str) -> Signed<Join> {
    Join::sign(key, organization, None)
}

fn require_vacant(home: &Path, given: Option<PublicKey>) -> Result<(), ConfigError> {
    refuse_home(home)?;
    let has_key = given.is_some_and(|key| client_key::is_in(home, key));
    let is_given = |entry: &fs::DirEntry| has_key && entry.file_name() == "key";
    let mut entries = fs::read_dir(home).into_iter().flatten().flatten();
    if entries.any(|entry| !is_of_the_file_system(&entry) && !is_given(&entry)) {
        return Err(ConfigError::Exists {
            path: home.to_path_buf(),
            what: "is not empty",
            advice: "a home is never overwritten: choose another directory, or use this one as it is",
        });
    }
    Ok(())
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
    create_private_directory(home)?;
    key.write_pem(home.join("key"))?;
    write_beside_key(home, cluster, genesis, sign(&key, organization))
}

fn write_beside_key(
    home: &Path,
    cluster: Digest,
    genesis: &str,
    join: Signed<Join>,
) -> Result<Signed<Join>, ConfigError> {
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
