//! The deterministic core of Conclave: no clock, no socket, no disk, no thread.
//!
//! | part        | what it does                                                                        |
//! |-------------|-------------------------------------------------------------------------------------|
//! | `agreement` | decides which batch comes next: [`engine`] (the seam), [`replica`], [`pbft`], [`raft`] |
//! | `execution` | makes blocks and a state of it: [`executor`], [`ledger`], [`kv`]                    |
//! | `clients`   | what clients ask, are told and can prove: [`client_session`], [`receipt`]           |
//! | [`state_sync`] | certified state for replicas that are far behind                                 |
//! | [`host`]    | ties the parts of a process together                                                |
//!
//! All of them speak of [`types`], [`message`], [`membership`] and [`quorum`]. Reading order: those, [`engine`],
//! [`replica`], then one engine. Papers: Castro and Liskov, "Practical Byzantine Fault Tolerance" (OSDI'99), cited as
//! OSDI'99 §x throughout.
//!
//! `reached!` and `mistake!` serve the simulator: outside it the first does nothing and the second is `false`, see
//! [`conclave_crypto::simulation`].

#![warn(missing_docs)]

mod agreement;
mod clients;
mod execution;

pub mod allowance;
pub mod generations;
pub mod host;
pub mod membership;
pub mod message;
pub mod quorum;
pub mod state_sync;
pub mod types;
pub mod wire;

pub use agreement::{
    engine, epoch_chain, epoch_ends, evidence, journaled, pbft, raft, replica, requests,
};
pub use clients::{client_session, client_wire, read_wire, reads, receipt};
pub use execution::{
    executor, kv, ledger, memory_storage, overlay, registry, sessions, state_machine, state_trie,
    storage,
};

// The `evidence` module names no engine. By this alias it finds PBFT's rules on which statements no correct replica
// makes.
use pbft::evidence as statements;
