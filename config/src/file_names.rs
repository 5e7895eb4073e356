//! The names of the files that tell a replica's home from a client's. The reader of each looks for the other, too.

pub(crate) const NODE: &str = "node.toml";
pub(crate) const CLIENT: &str = "client.toml";
