//! The commands that change members, clients and limits.
//!
//! Four modules print nothing, so that a page can use them as the commands do:
//!
//! | module              | content                                                                    |
//! |---------------------|----------------------------------------------------------------------------|
//! | [`ask`]             | reads the overview and the clients, and sends a decision                   |
//! | [`proposal_report`] | says what a proposal does, who has voted, and what passed changes wait for |
//! | [`motion_checks`]   | the precautions that execution cannot take: evidence and warnings          |
//! | [`vote`]            | proposes and approves, with these precautions                              |
//!
//! `addresses`, `configuring`, `deploying`, `module_file`, `prefixes`, `readiness`, `rehearsal`, `repeated` and
//! `table_trial` have further precautions. `state_file` reads the keys of a recovery, and each of the others has a command or two.

mod addresses;
pub(super) mod all_owners;
pub(super) mod anchor;
pub(super) mod any_proposal;
pub(super) mod ask;
mod callable;
pub(super) mod clients;
pub(super) mod configuring;
pub(super) mod consequences;
mod decision;
mod deploying;
mod field_changes;
#[cfg(test)]
pub(super) mod fixture;
pub(crate) mod members;
pub(super) mod module_file;
pub(super) mod motion_checks;
mod newcomer;
mod old_blocks;
pub(super) mod prefixes;
pub(super) mod proposal_report;
pub(super) mod proposals;
pub(super) mod propose;
mod readiness;
pub(super) mod recover;
mod rehearsal;
mod repeated;
pub(super) mod replica;
pub(super) mod sealed;
pub(super) mod settings;
mod state_file;
mod table_trial;
mod taken_over;
pub(super) mod vote;
mod written;
