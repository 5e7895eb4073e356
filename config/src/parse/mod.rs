//! Reads TOML documents and the values that several files have, and suggests corrections for misspelt words.

pub(crate) mod address;
pub(crate) mod document;
pub(crate) mod name;
pub(crate) mod nearest;
