//! The commands that make the files of a new client or cluster.

pub(crate) mod genesis;
pub(crate) mod init;
pub(crate) mod join_file;
pub(crate) mod passphrase;
