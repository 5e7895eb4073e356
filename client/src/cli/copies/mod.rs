//! What all copies of keys have in common: where their rows come from, what cannot be shown of them, and how they become a file.

pub(super) mod destination;
pub(super) mod flaw;
pub(super) mod source;
pub(super) mod spool;
