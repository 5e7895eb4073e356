//! Verifies a receipt, a proof, a disclosure or an extract, and says what it proves. The command line, the gateway, the console and
//! `verify.html` all use this crate, so that they cannot disagree. It does no IO.
//!
//! Start with two types. [`Verified`] is a file that has passed the checks, and its [`Verdict`] says what the file proves.
//! An extract may be larger than memory, so [`ExtractRows`] reads it page by page.
//!
//! This crate is internal to Conclave, and changes freely between releases.
#![warn(missing_docs)]

mod age;
mod document;
mod extract;
mod openings;
mod verdict;
mod verified;

pub use age::fault_of_age;
pub use document::{Mention, NO_MENTION, Words};
pub use extract::{ExtractRows, VerifiedExtract};
pub use openings::ExtractRow;
pub use verdict::Verdict;
pub use verified::{Place, Verified, demand, named_signers, require_proofs, text_of};
