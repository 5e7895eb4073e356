//! Parses files and command lines into domain values: a caller gets a checked value, or one clear error.
//!
//! Three files make a cluster, and each is read by one function that gives a checked value or says what is wrong:
//!
//! | file           | read by                       | who has it                                              |
//! |----------------|-------------------------------|---------------------------------------------------------|
//! | `genesis.toml` | [`genesis::load`]             | everybody, with the same content                        |
//! | `node.toml`    | [`node_config::NodeHome`]     | one replica: its id, key file, data and local addresses |
//! | `client.toml`  | [`client_config::ClientHome`] | one client: its key file and session                    |
//!
//! The genesis is identified by the [cluster id](conclave_consensus::common::membership::Genesis::cluster), a digest of the
//! parsed values in canonical encoding: comments, order and spelling of numbers or addresses do not change it.
//! `node.toml` and `client.toml` may pin it, and generated ones do.
//!
//! Members change after the genesis. A key enters with a [`join_file`], and a home learns the present replicas from its
//! [`members_file`]. A node's home also has a [`consent_file`], an [`owner_file`] and the [`replica_keys`]. They are files
//! of their own, because earlier releases refuse a `node.toml` or `client.toml` with keys that they do not know.
//!
//! [`dial`] looks up and connects to a `host:port`, for the node and the client alike.
//!
//! # Errors
//!
//! Parsing is strict, since a misspelt limit that silently keeps its default would split a cluster. Each
//! [`ConfigError`] names the file, the line where there is one, what was expected and what to do, and knows its
//! [`ExitCode`]. An unknown key or name comes with the [`nearest`] valid one.
#![warn(missing_docs)]

mod address;
pub mod assemble;
pub mod client_config;
pub mod client_home;
#[cfg(feature = "cli")]
pub mod command_line;
pub mod consent_file;
mod date;
pub mod dial;
mod document;
mod error;
mod evidence_text;
mod exit_code;
mod file_names;
mod files;
pub mod genesis;
pub mod genesis_text;
pub mod genesis_warnings;
pub mod home;
pub mod join_file;
pub mod members_file;
mod name;
mod nearest;
pub mod node_config;
pub mod output;
pub mod owner_file;
pub mod protocol;
pub mod replica_keys;
pub mod restoring;
mod shell;
pub mod terminal;
pub mod testnet;

pub use address::{Address, AddressError, Addresses};
pub use date::date;
pub use error::{ConfigError, key_exit_code};
pub use exit_code::ExitCode;
pub use nearest::nearest;
pub use protocol::{CommitCertificateText, Protocol};
pub use shell::shell_word;
