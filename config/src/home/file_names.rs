//! The names of files in a home that several modules look for.

pub(crate) const NODE: &str = "node.toml";
pub(crate) const CLIENT: &str = "client.toml";
pub(crate) const REPLICA_JOIN: &str = "replica.join";
pub(crate) const NEXT_KEY: &str = "next-key";
