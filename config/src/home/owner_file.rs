//! `owner.toml`: the key that a node names as its replica's owner.
//!
//! ```toml
//! number = 1
//! organization = "acme"
//! key = "…64 hexadecimal digits…"
//! signature = "…128 hexadecimal digits…"
//! ```
//!
//! The lines after the first are those of the owner's [join file](crate::genesis::join_file). The cluster takes each number once, so
//! nobody can bring back an earlier owner by repeating the node's notice.

use crate::client_key::KeySource;
use crate::error::ConfigError;
use crate::files::write_file;
use crate::genesis::join_file;
use crate::home::client_home::{self, ClientOptions};
use crate::home::members_file::MembersFile;
use crate::parse::document::{self, Section, SourceFile};
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::FirstKeys;
use conclave_protocol::join::Join;
use conclave_protocol::membership::{Genesis, Member};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// The name of the file in a node's home.
pub const FILE_NAME: &str = "owner.toml";
/// The name of the owner's home within a node's home, until the operator moves it to another machine.
pub const HOME_NAME: &str = "owner";
/// The name of the replica's complete join file within its home.
pub const FIRST_KEYS_NAME: &str = "complete.join";

/// The content of an owner file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerFile {
    /// The number of the node's notice; higher than that of each earlier owner.
    pub number: u64,
    /// The owner's statement.
    pub owner: Signed<Join>,
}

impl OwnerFile {
    /// Reads the owner that a home names, if any.
    ///
    /// # Errors
    /// When the file cannot be read or its content is invalid.
    pub fn of_home(home: impl AsRef<Path>) -> Result<Option<Self>, ConfigError> {
        let path = home.as_ref().join(FILE_NAME);
        if !path.exists() {
            return Ok(None);
        }
        let text = document::read(&path)?;
        let source = SourceFile::new(&path, &text);
        let table = source.parse()?;
        let file =
            Section::root(source, &table, &["number", "organization", "key", "role", "signature"])?;
        let owner = join_file::statement(&file).ok_or_else(|| {
            file.error(
                "the owner's signature does not verify; remove this file and name the owner again",
            )
        })?;
        Ok(Some(Self { number: file.integer("number", 1..=i64::MAX.unsigned_abs())?, owner }))
    }

    /// Names this key as the owner of `member`, whose home this is. Naming the same key again sends a new notice.
    ///
    /// # Errors
    /// When the statement is a replica's or another organization's, or the file cannot be read or written.
    pub fn name(
        home: impl AsRef<Path>,
        member: &Member,
        owner: Signed<Join>,
    ) -> Result<Self, ConfigError> {
        check(member, &owner.value)?;
        // The clock keeps the numbers rising where an earlier home of this replica was lost.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs());
        let number = Self::of_home(&home)?.map_or(0, |known| known.number) + 1;
        Self { number: number.max(now), owner }.write(home.as_ref())
    }

    /// Returns the owner that a home names.
    ///
    /// # Errors
    /// When it names none, or as [`Self::of_home`].
    pub fn require(home: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let why = "this replica needs an owner, whose key casts its votes and belongs on another machine; run `conclave init` \
                   there and give its join file with --owner, or make the key on this server with --make-owner";
        Self::of_home(home)?.ok_or_else(|| ConfigError::Option(why.to_owned()))
    }

    /// Returns the owner that a home names. If it names none, makes a key and a home for one in `HOME/owner`, with copies
    /// of the genesis and the members file, so that the directory also works on another machine.
    ///
    /// # Errors
    /// When `HOME/owner` is taken, or a file cannot be read or written.
    pub fn ensure(
        home: impl AsRef<Path>,
        genesis: &Genesis,
        member: &Member,
    ) -> Result<Self, ConfigError> {
        let home = home.as_ref();
        if let Some(known) = Self::of_home(home)? {
            return Ok(known);
        }
        let directory = home.join(HOME_NAME);
        // A crash may have come between the owner's home and the file that names it.
        let owner = if directory.join(crate::home::client_config::FILE_NAME).exists() {
            join_file::load_owner(directory.join(client_home::JOIN_FILE_NAME))?
        } else {
            let members = &MembersFile::of_home(home, genesis)?;
            let (organization, key) = (&member.organization, KeySource::New);
            let options = ClientOptions { genesis, members, organization, key, only_owner: false };
            client_home::create(&directory, &options)?
        };
        Self::first(home, member, owner)
    }

    /// Names the first owner. Its number is the lowest, so a home that is made again never displaces the present owner.
    pub(crate) fn first(
        home: &Path,
        member: &Member,
        owner: Signed<Join>,
    ) -> Result<Self, ConfigError> {
        check(member, &owner.value)?;
        Self { number: 1, owner }.write(home)
    }

    /// Lowers the number to that of a first owner, so that the node does not send its notice again. A rotation makes the
    /// cluster forget the notices of the old key, and a thief of that key may have written this file.
    pub(crate) fn withdraw(home: &Path) -> Result<(), ConfigError> {
        // The node sends no notice for a file that is invalid.
        let Ok(Some(file @ Self { number: 2.., .. })) = Self::of_home(home) else { return Ok(()) };
        Self { number: 1, ..file }.write(home).map(drop)
    }

    fn write(self, home: &Path) -> Result<Self, ConfigError> {
        let text = format!(
            "# The key that this node names as its replica's owner. `conclave-node consent` writes this file.\n\
             number = {}\n{}",
            self.number,
            join_file::fields(&self.owner)
        );
        write_file(&home.join(FILE_NAME), &text).map(|()| self)
    }
}

/// Keeps a copy of this file in the home of `member`, if it is that replica's complete join file. Returns its keys then.
///
/// # Errors
/// When a file cannot be read or written.
pub fn keep_first_keys(
    home: &Path,
    member: &Member,
    file: &Path,
) -> Result<Option<FirstKeys>, ConfigError> {
    let text = document::read(file)?;
    let (replica, keys) = join_file::parse_any(file, &text)?;
    let Some(keys) = keys.filter(|_| replica.value.key == member.key) else { return Ok(None) };
    write_file(&home.join(FIRST_KEYS_NAME), &text).map(|()| Some(keys))
}

/// Reads the keys that [`keep_first_keys`] has kept in a home.
///
/// # Errors
/// When the file cannot be read or its content is invalid.
pub fn first_keys(home: impl AsRef<Path>) -> Result<Option<FirstKeys>, ConfigError> {
    let path = home.as_ref().join(FIRST_KEYS_NAME);
    if path.exists() { join_file::load_with_keys(&path).map(|(_, keys)| keys) } else { Ok(None) }
}

fn check(member: &Member, owner: &Join) -> Result<(), ConfigError> {
    if owner.key == member.key {
        let advice = "the join file is this replica's, and names no owner yet; complete a copy with `conclave join-file`, or use your owner's join file";
        return Err(ConfigError::Option(advice.to_owned()));
    }
    let problem = if owner.seat.is_some() {
        "that of a replica".to_owned()
    } else if owner.organization != member.organization {
        format!(
            "of {}, and replica {} is of {}",
            owner.organization, member.id, member.organization
        )
    } else {
        return Ok(());
    };
    Err(ConfigError::Option(format!(
        "the owner's join file is {problem}; use that of your own owner, or make an owner with `conclave init`"
    )))
}
