//! The client's side of the protocol: what it sends to whom, and when it accepts a reply.
//!
//! A [`client_session`] numbers requests and counts the replicas that vouch for a result. Where replicas may lie, a
//! [`quorum_reader`] reads without a block, and a [`page_reader`] reads keys at a revision. An [`epoch_follower`] keeps
//! track of members and limits, and [`watch`] confirms the changes of keys that replicas push.

pub mod client_session;
pub mod epoch_follower;
pub mod page_reader;
pub mod quorum_reader;
mod read_tally;
mod read_voters;
pub mod watch;
