//! The homes of an organization's owner and first client. Their keys are made before the genesis, which is assembled from
//! them. Until then each directory has only `key` and `client.join`.

use super::client_config::{self, ClientConfig};
use super::client_home::{JOIN_FILE_NAME, write_client};
use super::file_names;
use super::members_file::MembersFile;
use super::seals_file::SealsFile;
use crate::client_key::{self, KeySource, UnwrittenKey};
use crate::error::ConfigError;
use crate::files::{HomePaths, write_file};
use crate::genesis::assemble::Founding;
use crate::genesis::founders::check_prefix;
use crate::genesis::join_file::{self, invalid};
use crate::genesis::text::render;
use conclave_protocol::governance::FirstKeys;
use conclave_protocol::join::Join;
use conclave_protocol::membership::Genesis;
use std::path::Path;

/// Adds an owner, a client and a prefix to a replica's join file, in place of any that it has. A home keeps its key, or
/// gets one from its source. Returns the replica's statement with the keys.
///
/// # Errors
/// When the file is not a replica's, the prefix is not valid, a key does not sign, or a home is somebody else's.
pub fn complete_join_file(
    file: &Path,
    prefix: &str,
    homes: [&Path; 2],
    sources: [KeySource<'_>; 2],
) -> Result<(Join, FirstKeys), ConfigError> {
    let (replica, _) = join_file::load_with_keys(file)?;
    let name = &replica.value.organization;
    if replica.value.seat.is_none() {
        return Err(invalid(
            file,
            "this join file has no addresses; expected that of your replica",
        ));
    }
    if file.ends_with(file_names::REPLICA_JOIN) && file.with_file_name(file_names::NODE).exists() {
        return Err(invalid(
            file,
            "the replica needs this file as it is; complete a copy, on another machine",
        ));
    }
    check_prefix(prefix, usize::MAX).map_err(ConfigError::Option)?;
    homes.iter().try_for_each(|home| require_organization(home, name))?;
    let unwritten = [key_of(homes[0], sources[0])?, key_of(homes[1], sources[1])?];
    let [owner, client] = unwritten.each_ref().map(|it| &it.key);
    if std::path::absolute(homes[0]).ok() == std::path::absolute(homes[1]).ok()
        || owner.public() == client.public()
        || [owner.public(), client.public()].contains(&replica.value.key)
    {
        return Err(ConfigError::Option(
            "the replica, the owner and the client each need a key of their own".to_owned(),
        ));
    }
    if homes[1].join(JOIN_FILE_NAME).exists() && !client_key::is_in(homes[0], owner.public()) {
        return Err(invalid(
            homes[1],
            "this client is older than the owner, and a fingerprint changes only with the client; remove it too, or name another --client-home",
        ));
    }
    let keys = FirstKeys {
        owner: Join::try_sign_for_owner(owner, name)?,
        client: Join::try_sign(client, name, None)?,
        prefix: prefix.to_owned(),
    };
    let signature = client.try_sign(&join_file::signed_bytes(&replica, &keys))?;
    for ((home, key), join) in homes.iter().zip(&unwritten).zip([&keys.owner, &keys.client]) {
        key.write(home)?;
        join_file::save(home.join(JOIN_FILE_NAME), join)?;
    }
    write_file(file, &join_file::render_complete(&replica, &keys, signature))?;
    Ok((replica.value, keys))
}

/// Checks that the founders' files have the key of this home.
///
/// # Errors
/// When they do not, or as [`require_cluster`].
pub fn require_founder(home: &Path, founding: &Founding) -> Result<(), ConfigError> {
    let file = home.join(JOIN_FILE_NAME);
    if !file.exists() {
        return Err(invalid(
            home,
            "there is no owner or client here; `conclave join-file` makes both",
        ));
    }
    let own = join_file::load_owner(file)?;
    if !client_key::is_in(home, own.value.key) {
        return Err(invalid(
            home,
            "the key that signed client.join is not here; put it back as `key`",
        ));
    }
    // A home that was made again from its key has signed another statement.
    let mut named = founding.keys.values().flat_map(|keys| [&keys.owner.value, &keys.client.value]);
    if !named.any(|it| it.key == own.value.key && it.organization == own.value.organization) {
        let name = &own.value.organization;
        return Err(invalid(
            home,
            format!(
                "none of the join files has this key of {name}; use the file that `conclave join-file` completed on this machine"
            ),
        ));
    }
    require_cluster(home, &founding.genesis)
}

/// Checks that the organization of a replica's join file has no voter yet.
///
/// # Errors
/// When it has, or the file cannot be read.
pub fn require_newcomer(
    file: &Path,
    genesis: &Genesis,
    members: &MembersFile,
) -> Result<(), ConfigError> {
    let Join { organization, key, .. } = join_file::load_with_keys(file)?.0.value;
    if members.voters(genesis).iter().any(|it| it.organization == organization && it.key != key) {
        return Err(invalid(
            file,
            format!("{organization} is a member already, so this file is proposed as it is"),
        ));
    }
    Ok(())
}

/// Checks that a directory is not a home in another cluster.
///
/// # Errors
/// When it is.
pub fn require_cluster(home: &Path, genesis: &Genesis) -> Result<(), ConfigError> {
    let path = home.join(client_config::FILE_NAME);
    if !path.exists() || ClientConfig::load(home)?.cluster == Some(genesis.cluster()) {
        return Ok(());
    }
    Err(ConfigError::Exists {
        path,
        what: "belongs to a cluster with another fingerprint",
        advice: "if that cluster never ran, remove this file",
    })
}

/// Turns a directory with a key into a home, unless it is one.
///
/// # Errors
/// When something cannot be written.
pub fn finish(home: &Path, genesis: &Genesis, members: &MembersFile) -> Result<(), ConfigError> {
    if home.join(client_config::FILE_NAME).exists() {
        return Ok(());
    }
    let place = HomePaths { genesis: "genesis.toml".to_owned(), key: "key".to_owned() };
    write_file(&home.join(&place.genesis), &render(genesis))?;
    members.store(home, genesis)?;
    write_client(home, genesis.cluster(), &place)
}

/// As [`finish`], for a founder. An owner's home also learns the other founders' owners.
///
/// The genesis does not name them, but it names the clients that have signed for them, so its fingerprint covers them too.
///
/// # Errors
/// When something cannot be written.
pub fn finish_founder(home: &Path, founding: &Founding) -> Result<(), ConfigError> {
    finish(home, &founding.genesis, &MembersFile::default())?;
    let owners = || founding.keys.values().map(|keys| &keys.owner.value);
    if owners().any(|owner| client_key::is_in(home, owner.key)) {
        SealsFile::keep_founders(home, founding.genesis.cluster(), owners())?;
    }
    Ok(())
}

fn require_organization(home: &Path, name: &str) -> Result<(), ConfigError> {
    let file = home.join(JOIN_FILE_NAME);
    let known = file.exists().then(|| join_file::load_owner(file)).transpose()?;
    known.map(|it| it.value.organization).filter(|known| known != name).map_or(Ok(()), |known| {
        Err(invalid(home, format!("this key is of {known}, and the join file is of {name}; each organization completes its own file")))
    })
}

fn key_of(home: &Path, source: KeySource<'_>) -> Result<UnwrittenKey, ConfigError> {
    let file = home.join(client_key::FILE_NAME);
    if !file.exists() {
        return UnwrittenKey::new(home, source);
    }
    match source {
        KeySource::File(given) if !client_key::is_in(home, client_key::public(given)?) => {
            Err(invalid(&file, "this file has another key, and a key is never overwritten"))
        }
        KeySource::NewWithPassphrase if !client_key::has_passphrase(&file)? => Err(invalid(
            &file,
            "this key was made without a passphrase; `conclave passphrase` adds one",
        )),
        KeySource::New | KeySource::NewWithPassphrase | KeySource::File(_) => {
            UnwrittenKey::new(home, KeySource::File(&file))
        }
    }
}
