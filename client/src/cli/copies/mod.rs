//! The commands that copy a prefix for people who do not run Conclave's programs.

pub(super) mod destination;
pub(super) mod export;
mod flaw;
pub(super) mod mirror;
pub(super) mod source;
pub(super) mod spool;
