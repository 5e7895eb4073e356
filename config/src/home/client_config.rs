//! `client.toml`: the settings of one client, beside the genesis.
//!
//! ```toml
//! genesis = "../genesis.toml"         # paths are relative to this file's directory
//! cluster = "…64 hexadecimal digits…" # optional: the cluster id that the genesis must have
//! key = "key"
//! session = "session.json"            # optional: where the session of the last process is remembered
//! timeout_ms = 10000                  # optional: how long a command waits for its answer
//! public_prefixes = ["prices/"]       # optional: where a home with an encryption key may write plain values
//!
//! [addresses]                         # optional: where replicas serve clients now, by id, if not where the genesis says
//! 2 = "node2.example.org:27101"
//! ```

use crate::client_key::{self, KeyAccess};
use crate::error::ConfigError;
use crate::files::{directory_of, replace_file};
use crate::genesis;
use crate::home::addresses::{Addresses, addresses, check_addresses};
use crate::home::file_names;
use crate::home::members_file::MembersFile;
use crate::home::node_config::{NodeHome, cluster, pinned};
use crate::parse::document::{self, Section, SourceFile};
use conclave_crypto::{Digest, SecretKey};
use conclave_protocol::membership::{ClientEntry, Genesis};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The name of the file in a client's home.
pub const FILE_NAME: &str = file_names::CLIENT;

const PUBLIC_PREFIXES: &str = "public_prefixes";

/// A client's file, each path already joined to the directory of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    /// The file itself.
    pub path: PathBuf,
    /// The genesis file.
    pub genesis: PathBuf,
    /// The cluster id that the genesis must have, where it is pinned.
    pub cluster: Option<Digest>,
    /// The key file, of any [kind](client_key).
    pub key: PathBuf,
    /// Where the session of the last process is remembered.
    pub session: PathBuf,
    /// How long a command waits for its reply, unless it says so itself.
    pub timeout: Duration,
    /// Where replicas serve clients, if not where the genesis says.
    pub addresses: Addresses,
    /// The prefixes under which the client sends plain values although its home has an encryption key.
    pub public_prefixes: Vec<String>,
}

impl ClientConfig {
    /// Default of `timeout_ms`.
    pub const TIMEOUT_MS: u64 = 10_000;

    /// The directories in which the client looks for the files that `client.toml` does not name. The first is that of the session
    /// file, which the client may write. The second is that of its key, and usually the same.
    #[must_use]
    pub fn directories(&self) -> [&Path; 2] {
        [directory_of(&self.session), directory_of(&self.key)]
    }

    /// Reads `client.toml` of a home.
    ///
    /// # Errors
    /// When the file cannot be read or its content is invalid.
    pub fn load(home: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let (home, other) = (home.as_ref(), file_names::NODE);
        let text = document::read_in_home(home, FILE_NAME, "client", other)?;
        Self::parse(&home.join(FILE_NAME), &text)
    }

    /// Checks the text of a client's file. Messages call the file `path`, and relative paths start from its directory.
    ///
    /// # Errors
    /// When the content is invalid.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let source = SourceFile::new(path, text);
        let table = source.parse()?;
        let keys =
            ["genesis", "cluster", "key", "session", "timeout_ms", PUBLIC_PREFIXES, "addresses"];
        let file = Section::root(source, &table, &keys)?;
        let timeout_ms = file.optional_integer("timeout_ms", 1..=86_400_000)?;
        Ok(Self {
            path: path.to_owned(),
            genesis: file.path("genesis", "../genesis.toml")?,
            cluster: cluster(&file)?,
            key: file.path("key", "key")?,
            session: file.path("session", "session.json")?,
            timeout: Duration::from_millis(timeout_ms.unwrap_or(Self::TIMEOUT_MS)),
            addresses: addresses(&file)?,
            public_prefixes: file
                .strings(PUBLIC_PREFIXES, "a list of texts, as in [\"prices/\"]")?,
        })
    }

    /// Adds public prefixes to the file, and keeps the rest of its text.
    ///
    /// # Errors
    /// When the file cannot be read or written, or its content is invalid.
    pub fn add_public_prefixes(&self, added: &[String]) -> Result<(), ConfigError> {
        let mut text = document::read(&self.path)?;
        let mut prefixes = Self::parse(&self.path, &text)?.public_prefixes;
        prefixes.extend_from_slice(added);
        prefixes.sort();
        prefixes.dedup();
        let list = toml::Value::from(prefixes).to_string();
        let table = SourceFile::new(&self.path, &text).parse()?.into_inner();
        let (place, new) = match table.get(PUBLIC_PREFIXES) {
            Some(value) => (value.span(), list),
            // Below the heading of a table, the key would belong to that table.
            None => {
                let first = table.keys().map(|it| it.span().start).min().unwrap_or(0);
                let line = text[..first].rfind('\n').map_or(0, |at| at + 1);
                (line..line, format!("{PUBLIC_PREFIXES} = {list}\n"))
            }
        };
        drop(table);
        text.replace_range(place, &new);
        replace_file(&self.path, &text)
    }
}

/// A client's home with everything in it checked.
#[derive(Debug)]
pub struct ClientHome {
    /// The file's content.
    pub config: ClientConfig,
    /// The parsed genesis.
    pub genesis: Genesis,
    /// The cluster id.
    pub cluster: Digest,
    /// The private key. It may be in an agent, so sign with [`SecretKey::try_sign`].
    pub key: SecretKey,
    /// This client's entry in the genesis. `None` is no error here, because the cluster decides what a client may do.
    pub entry: Option<ClientEntry>,
}

impl ClientHome {
    /// Reads a home: its `client.toml`, the genesis and the key. A key with a passphrase or in an agent is opened
    /// with the default [`KeyAccess`], which may ask on the terminal.
    ///
    /// # Errors
    /// When one of them cannot be read or is wrong, or when they do not belong together.
    pub fn load(home: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Self::load_with(home, |key| client_key::read(key, &KeyAccess::default()))
    }

    /// As [`Self::load`], but `open` gets the path of the key file and opens it, usually with [`client_key::read`].
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_with(
        home: impl AsRef<Path>,
        open: impl FnOnce(&Path) -> Result<SecretKey, ConfigError>,
    ) -> Result<Self, ConfigError> {
        let path = home.as_ref().join(FILE_NAME);
        let config = ClientConfig::load(&home)?;
        let genesis = genesis::load(&config.genesis)?;
        let cluster = pinned(&path, config.cluster, &config.genesis, &genesis)?;
        if !config.addresses.is_empty() {
            let members = MembersFile::of_client(home.as_ref(), &genesis)?;
            let members = members.map(|(file, _)| file).unwrap_or_default();
            check_addresses(&path, &config.addresses, &genesis, &members)?;
        }
        let key = open(&config.key)?;
        if let Some(member) = genesis.membership.by_key(&key.public()) {
            return Err(ConfigError::Invalid {
                path: config.key.clone(),
                line: None,
                message: format!(
                    "this is the key of replica {}; a client needs a key of its own: make one with `conclave init`",
                    member.id
                ),
            });
        }
        let entry = genesis.clients.iter().find(|client| client.key == key.public()).cloned();
        Ok(Self { config, genesis, cluster, key, entry })
    }

    /// Reads a node's home, for a client that only asks for the status, with the replica's key.
    ///
    /// # Errors
    /// As [`NodeHome::load`].
    pub fn of_node(home: &Path) -> Result<Self, ConfigError> {
        let NodeHome { config, genesis, cluster, key, .. } = NodeHome::load(home)?;
        let config = ClientConfig {
            path: home.join(FILE_NAME),
            genesis: config.genesis,
            cluster: Some(cluster),
            // A client looks for the members file beside its key.
            key: home.join("key"),
            // Nothing can be written below a file. The node could not replace what another user leaves in its home.
            session: home.join(file_names::NODE).join("session.json"),
            timeout: Duration::from_millis(ClientConfig::TIMEOUT_MS),
            addresses: Addresses::new(),
            public_prefixes: Vec::new(),
        };
        Ok(Self { config, genesis, cluster, key, entry: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_prefixes_are_added_to_any_valid_file_and_its_comments_stay() {
        let home = tempfile::tempdir().unwrap();
        for before in [
            "# ours",
            "# ours\r\n[addresses]\r\n",
            "key = 'key' # ours\npublic_prefixes = [\n'b/',\n]",
        ] {
            std::fs::write(home.path().join(FILE_NAME), before).unwrap();
            for added in ["b/", "a \"\\/"] {
                ClientConfig::load(&home).unwrap().add_public_prefixes(&[added.into()]).unwrap();
            }
            assert_eq!(ClientConfig::load(&home).unwrap().public_prefixes, ["a \"\\/", "b/"]);
            assert!(
                std::fs::read_to_string(home.path().join(FILE_NAME)).unwrap().contains("# ours")
            );
        }
    }
}
