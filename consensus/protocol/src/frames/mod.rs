//! The frames that clients and replicas exchange.
//!
//! | module           | carries                                                   |
//! |------------------|-----------------------------------------------------------|
//! | [`client_wire`]  | requests, their replies, and a replica's status           |
//! | [`read_wire`]    | reads that are not ordered, several in one [`read_batch`] |
//! | [`page_wire`]    | ranges of keys at a revision                              |
//! | [`lease_timers`] | the time that a lease has left                            |
//! | [`feed_wire`]    | changes of keys, which replicas push                      |
//! | [`epoch_wire`]   | changes of members and limits                             |
//! | [`seal_wire`]    | the seals, the applications' versions and the expulsions  |
//! | [`browse_wire`]  | blocks, histories, evidence and proofs of rows            |
//! | [`past_wire`]    | the rows and the changes of a range of keys in the past   |
//! | [`introduction`] | the keys and the prefix that a newcomer's replica names   |

pub mod browse_wire;
pub mod client_wire;
pub mod epoch_wire;
pub mod feed_wire;
pub mod introduction;
pub mod lease_timers;
pub mod page_wire;
pub mod past_wire;
pub mod read_batch;
pub mod read_wire;
pub mod seal_wire;
