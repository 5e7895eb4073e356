//! The client's side of the protocol, without IO: what it sends to whom, and when it accepts a reply.
//!
//! Start with two types. A [`ClientCore`](client_core::ClientCore) takes calls, frames and the time, and returns effects; the library
//! runs it on sockets, and the simulator on its links. Its [`ClientSession`](client_session::ClientSession) numbers requests, and
//! counts the replicas that vouch for a result.
//!
//! An [`epoch_follower`] keeps
//! track of members and limits, and [`watch`] confirms the changes of keys that replicas push. [`header_claims`] weighs
//! the headers that replicas name for an earlier block, and a [`header_chain`] proves those that too few can attest.
//! [`continuity`] notices that the ledger went back, and [`announced_seals`] that a prefix was sealed.
//! A [`browser_core`] judges the replies about blocks and histories, and [`secrets`] says whom an owner trusts with a key.
//!
//! Three readers read without a block. All know the voters by `read_voters`, and count their replies in a `read_tally`.
//!
//! | reader            | reads                                                                 |
//! |-------------------|-----------------------------------------------------------------------|
//! | [`direct_reader`] | stale reads, and every read where replicas do not lie                 |
//! | [`quorum_reader`] | linearizable reads where replicas may lie                             |
//! | [`page_reader`]   | keys at a revision where replicas may lie                             |
//!
//! This crate is internal to Conclave, and changes freely between releases. Programs use `conclave-client-lib`.

#![warn(missing_docs)]

pub mod announced_seals;
pub mod browser_core;
pub mod client_core;
pub mod client_session;
pub mod continuity;
pub mod direct_reader;
pub mod epoch_follower;
pub mod events;
pub mod header_chain;
pub mod header_claims;
pub mod page_reader;
pub mod past_tally;
pub mod quorum_reader;
mod read_tally;
mod read_voters;
#[cfg(not(target_arch = "wasm32"))]
pub mod secrets;
pub mod signature_tally;
pub mod watch;
