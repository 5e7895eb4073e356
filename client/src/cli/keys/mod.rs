//! The commands that read and write keys.

pub(crate) mod cas;
pub(crate) mod compact;
pub(crate) mod delete;
pub(crate) mod get;
pub(crate) mod key_source;
pub(crate) mod pages;
pub(crate) mod put;
pub(crate) mod txn;
