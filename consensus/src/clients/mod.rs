//! The protocol between clients and replicas, and the rules by which a client believes an answer.
//!
//! [`client_session`] is the client's side: it numbers requests and counts the replicas that vouch for an answer, which
//! makes a [`receipt`]. Frames are in [`client_wire`]; reads that leave no block behind in [`read_wire`], and on the
//! replica's side in [`reads`]. Where replicas may lie, a [`quorum_reader`] sends them to a quorum, several in each
//! [`read_batch`]. Clients fetch blocks, histories and evidence by [`browse_wire`] from a [`browse_server`].
//! A [`page_reader`] reads keys at a revision by [`page_wire`] from a [`page_server`].
//! Replicas announce changes of members and limits by [`epoch_wire`], and an [`epoch_follower`] keeps track of them.
//! A [`lock`] is a recipe of calls, with a fencing token that can be checked offline.
//! Replicas push changes of keys by [`feed_wire`], and [`watch`] confirms them.

pub mod browse_server;
pub mod browse_wire;
pub mod call_json;
pub mod client_session;
pub mod client_wire;
pub mod epoch_follower;
pub mod epoch_wire;
pub mod feed_wire;
pub mod lease_timers;
pub mod lock;
pub mod page_reader;
pub mod page_server;
pub mod page_wire;
pub mod quorum_reader;
pub mod read_batch;
mod read_voters;
pub mod read_wire;
pub mod reads;
pub mod receipt;
pub mod watch;
