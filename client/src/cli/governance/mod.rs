//! The commands that change members, clients and limits.
//!
//! Four modules print nothing, so that a page can use them as the commands do:
//!
//! | module     | content                                                                   |
//! |------------|---------------------------------------------------------------------------|
//! | [`ask`]    | reads the overview and the clients, and sends a decision                  |
//! | [`report`] | says what a proposal does, who has voted, and what passed changes wait for |
//! | [`checks`] | the precautions that execution cannot take: dead voters, evidence, warnings |
//! | [`vote`]   | proposes and approves, with these precautions                             |
//!
//! `deploying` has the precautions for applications, and each of the others a command or two.

pub(super) mod anchor;
pub(super) mod ask;
mod checks;
pub(super) mod clients;
mod decision;
mod deploying;
#[cfg(test)]
mod fixture;
pub(crate) mod members;
pub(super) mod proposals;
pub(super) mod propose;
pub(super) mod recover;
pub(super) mod replica;
pub(super) mod report;
pub(super) mod settings;
mod state_file;
pub(super) mod vote;
