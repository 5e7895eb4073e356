//! A client's home: the directory with its key and the cluster's genesis.
//!
//! [`ClientHome::load`] opens the key as the commands do. [`ClientHome::load_with`] and [`client_key::read`] let a program
//! supply the passphrase or the agent's socket itself. A program that only checks receipts or tokens needs no home, only
//! [`load_genesis`].

pub use conclave_config::ConfigError;
pub use conclave_config::genesis::load as load_genesis;
pub use conclave_config::home::client_config::ClientHome;
pub use conclave_protocol::membership::Genesis;

/// Reads a client's key, which may have a passphrase or be held by an SSH agent.
pub mod client_key {
    pub use conclave_config::client_key::{KeyAccess, Passphrase, read};
    pub use conclave_crypto::keys::{PublicKey, SecretKey};
}
