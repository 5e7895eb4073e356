//! The join file: a key's signed statement that it belongs to an organization, as text that people can read and mail.
//!
//! ```toml
//! # A request to join a Conclave cluster. Its key has signed it, so it must not be edited.
//! organization = "eve"
//! key = "…64 hexadecimal digits…"
//! id = 4                              # only a new replica has these three
//! address = "192.0.2.9:27100"
//! client_address = "192.0.2.9:27101"
//! role = "owner"                      # only if the key can become nothing else
//! signature = "…128 hexadecimal digits…"
//! ```
//!
//! A *complete* join file is a replica's, followed by the tables `[owner]` and `[client]` with the statements of those
//! keys, and by `[terms]` with the organization's `prefix` and the client's `signature` over everything. A genesis has
//! that client's key, so nobody else can change the owner without changing the fingerprint of the genesis.
//!
//! A statement has exactly one text, the one that [`render`] gives. Only line ends, empty lines and the white space around a line
//! may differ. So no comment that somebody added on the way can mislead the owner who reads the file.

use crate::error::ConfigError;
use crate::files::write_file;
use crate::genesis::REPLICAS_MAX;
use crate::genesis::text::quoted;
use crate::parse::address::Address;
use crate::parse::document::{self, Section, SourceFile, shown};
use crate::parse::name;
use conclave_crypto::signature::{Signed, signing_bytes};
use conclave_crypto::{Digest, SecretKey, Signature, VerifyingKey, bare_lines};
use conclave_protocol::governance::FirstKeys;
use conclave_protocol::join::{Join, Seat};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::{kind, wire};
use std::path::Path;
use std::str::FromStr;

/// The first line of every join file. It is part of the format, and never changes.
const HEADING: &str =
    "# A request to join a Conclave cluster. Its key has signed it, so it must not be edited.\n";

/// Signs the statement of a key, with names and addresses in their canonical spelling.
///
/// # Errors
/// When the organization's name, the id or an address is not valid.
pub fn sign(
    key: &SecretKey,
    organization: &str,
    seat: Option<Seat>,
) -> Result<Signed<Join>, ConfigError> {
    let seat = seat.map(checked_seat).transpose()?;
    Ok(Join::sign(key, &organization_name(organization)?, seat))
}

/// The name of an organization as a cluster holds it.
///
/// # Errors
/// When it is not a valid name.
pub fn organization_name(text: &str) -> Result<String, ConfigError> {
    name::checked(text).map_err(|expected| {
        ConfigError::Option(format!("the organization is {}; expected {expected}", shown(text)))
    })
}

/// The name of a client as a cluster holds it.
///
/// # Errors
/// When it is not a valid name.
pub fn client_name(text: &str) -> Result<String, ConfigError> {
    name::checked(text).map_err(|expected| {
        ConfigError::Option(format!("the name is {}; expected {expected}", shown(text)))
    })
}

/// The text of a join file.
#[must_use]
pub fn render(join: &Signed<Join>) -> String {
    format!("{HEADING}{}", fields(join))
}

/// Writes a join file, whole or not at all.
///
/// # Errors
/// When it cannot be written.
pub fn save(path: impl AsRef<Path>, join: &Signed<Join>) -> Result<(), ConfigError> {
    write_file(path.as_ref(), &render(join))
}

/// Reads a join file and verifies its signature.
///
/// # Errors
/// When it cannot be read, is not a join file, was altered, or is valid only for an owner.
pub fn load(path: impl AsRef<Path>) -> Result<Signed<Join>, ConfigError> {
    let path = path.as_ref();
    parse(path, &document::read(path)?)
}

/// Reads the join file of a key that is to become an owner's, or the owner in a complete one, and verifies its signature.
///
/// # Errors
/// When it cannot be read, is not a join file, or was altered.
pub fn load_owner(path: impl AsRef<Path>) -> Result<Signed<Join>, ConfigError> {
    let path = path.as_ref();
    let (join, keys) = parse_any(path, &document::read(path)?)?;
    Ok(keys.map_or(join, |keys| keys.owner))
}

/// Reads a join file, with its further keys if it is complete.
///
/// # Errors
/// When it cannot be read, is not a join file, or was altered.
pub fn load_with_keys(path: &Path) -> Result<(Signed<Join>, Option<FirstKeys>), ConfigError> {
    let (join, keys) = parse_any(path, &document::read(path)?)?;
    Ok((refuse_owner(path, join)?, keys))
}

/// The bytes that the client of a complete join file signs.
pub(crate) fn signed_bytes(replica: &Signed<Join>, keys: &FirstKeys) -> Vec<u8> {
    signing_bytes(&Digest::ZERO, 0, kind::COMPLETE_JOIN, &wire::encode(&(replica, keys)))
}

/// The text of a complete join file.
pub(crate) fn render_complete(
    replica: &Signed<Join>,
    keys: &FirstKeys,
    signature: Signature,
) -> String {
    let (replica, prefix) = (render(replica), quoted(&keys.prefix));
    let [owner, client] = [&keys.owner, &keys.client].map(fields);
    format!(
        "{replica}\n[owner]\n{owner}\n[client]\n{client}\n[terms]\nprefix = {prefix}\nsignature = \"{signature}\"\n"
    )
}

/// Verifies the text of a join file. Messages call the file `path`.
///
/// # Errors
/// As [`load`], but for errors of reading.
pub fn parse(path: &Path, text: &str) -> Result<Signed<Join>, ConfigError> {
    let (join, None) = parse_any(path, text)? else {
        let message = "this is the join file of a whole organization; expected that of one key, such as client.join in its home";
        return Err(SourceFile::new(path, text).error(None, message));
    };
    refuse_owner(path, join)
}

fn refuse_owner(path: &Path, join: Signed<Join>) -> Result<Signed<Join>, ConfigError> {
    if Join::is_for_owner(&join) {
        let message = "this key was made with `conclave init --owner`, so it can only become an owner; make another key";
        return Err(invalid(path, message));
    }
    Ok(join)
}

/// The error for a file as a whole.
pub(crate) fn invalid(path: &Path, message: impl Into<String>) -> ConfigError {
    ConfigError::Invalid { path: path.to_owned(), line: None, message: message.into() }
}

pub(crate) fn parse_any(
    path: &Path,
    text: &str,
) -> Result<(Signed<Join>, Option<FirstKeys>), ConfigError> {
    let text = bare_lines(text);
    let source = SourceFile::new(path, &text);
    let keys = [
        "organization",
        "key",
        "id",
        "address",
        "client_address",
        "role",
        "signature",
        "owner",
        "client",
        "terms",
    ];
    let table = source.parse().ok();
    let file = table.as_ref().and_then(|table| Section::root(source, table, &keys).ok());
    let join = file.and_then(|file| {
        let join = statement(&file)?;
        if bare_lines(&render(&join)) == text {
            return Some((join, None));
        }
        let (keys, signature) = first_keys(&file, &join)?;
        (bare_lines(&render_complete(&join, &keys, signature)) == text)
            .then_some((join, Some(keys)))
    });
    join.ok_or_else(|| {
        source.error(
            None,
            "this is not a join file as its key signed it; ask for the file again, as an attachment, and do not edit it",
        )
    })
}

/// Reads the tables of a complete join file; `None` unless they belong to this replica.
fn first_keys(file: &Section<'_>, replica: &Signed<Join>) -> Option<(FirstKeys, Signature)> {
    let key = |name| {
        let join = statement(
            &file.section(name, name, &["organization", "key", "role", "signature"]).ok()?,
        )?;
        (join.value.organization == replica.value.organization).then_some(join)
    };
    let table = file.section("terms", "[terms]", &["prefix", "signature"]).ok()?;
    let (owner, client) = (key("owner")?, key("client").filter(Join::is_authentic)?);
    let (keys, signature) = (
        FirstKeys { owner, client, prefix: field(&table, "prefix")? },
        field(&table, "signature")?,
    );
    VerifyingKey::try_from(&keys.client.value.key)
        .ok()?
        .verify(&signed_bytes(replica, &keys), &signature)
        .ok()?;
    Some((keys, signature))
}

/// The lines of a statement and its signature.
pub(crate) fn fields(join: &Signed<Join>) -> String {
    let Join { key, organization, seat } = &join.value;
    let seat = seat.as_ref().map_or_else(String::new, |Seat { id, address, client_address }| {
        let (address, client_address) = (quoted(address), quoted(client_address));
        format!("id = {id}\naddress = {address}\nclient_address = {client_address}\n")
    });
    let (organization, signature) = (quoted(organization), join.signature);
    let role = if Join::is_for_owner(join) { "role = \"owner\"\n" } else { "" };
    format!(
        "organization = {organization}\nkey = \"{key}\"\n{seat}{role}signature = \"{signature}\"\n"
    )
}

/// Reads what [`fields`] wrote; `None` unless it is valid, canonical and signed by its key.
pub(crate) fn statement(file: &Section<'_>) -> Option<Signed<Join>> {
    let seat = if file.has("id") {
        let id = u16::try_from(file.integer("id", 0..=u64::from(u16::MAX)).ok()?).ok()?;
        let (address, client_address) = (field(file, "address")?, field(file, "client_address")?);
        Some(checked_seat(Seat { id: ReplicaId(id), address, client_address }).ok()?)
    } else {
        None
    };
    let organization = name::checked(&field::<String>(file, "organization")?).ok()?;
    let value = Join { key: field(file, "key")?, organization, seat };
    let is_signed = if file.has("role") { Join::is_for_owner } else { Join::is_authentic };
    Some(Signed { value, signature: field(file, "signature")? }).filter(is_signed)
}

fn field<T: FromStr>(file: &Section<'_>, key: &str) -> Option<T> {
    file.string(key, "a text in quotes").ok()?.parse().ok()
}

fn checked_seat(Seat { id, address, client_address }: Seat) -> Result<Seat, ConfigError> {
    if usize::from(id.0) >= REPLICAS_MAX {
        let message = format!("the id is {id}; expected 0 to {}", REPLICAS_MAX - 1);
        return Err(ConfigError::Option(message));
    }
    let canonical = |text: &str| match text.parse::<Address>() {
        Ok(address) => Ok(address.to_string()),
        Err(error) => {
            Err(ConfigError::Option(format!("{} is not a valid address: {error}", shown(text))))
        }
    };
    let (address, client_address) = (canonical(&address)?, canonical(&client_address)?);
    if address == client_address {
        return Err(ConfigError::Option(format!(
            "{address} is given for both replicas and clients; give each a port of its own"
        )));
    }
    Ok(Seat { id, address, client_address })
}
