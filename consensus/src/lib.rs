//! The deterministic core of Conclave: no clock, no socket, no disk, no thread.
//!
//! | folder         | what it does                                                           |
//! |----------------|------------------------------------------------------------------------|
//! | [`common`]     | the types, messages, members and quorums that all other folders share  |
//! | [`agreement`]  | decides which batch comes next: PBFT, Tendermint, Raft and relatives   |
//! | [`execution`]  | executes the decided batches, which yields the blocks and the state    |
//! | [`state_sync`] | fetches certified state for replicas that are far behind               |
//! | [`clients`]    | the protocol between clients and replicas, and receipts                |
//! | [`host`]       | ties the parts of a process together                                   |
//!
//! A folder imports only from those above it in this table. Reading order: [`common`], [`agreement::engine`],
//! [`agreement::replica`], then one engine. Papers: Castro and Liskov, "Practical Byzantine Fault Tolerance" (OSDI'99),
//! cited as OSDI'99 §x throughout.
//!
//! The macros `reached!` and `mistake!` are for the simulator. In other builds, `reached!` does nothing and `mistake!` is `false`. See
//! [`conclave_crypto::simulation`].

#![warn(missing_docs)]
#![cfg_attr(target_arch = "wasm32", allow(dead_code, reason = "a browser only verifies"))]

pub mod agreement;
pub mod clients;
pub mod common;
pub mod execution;
pub mod host;
pub mod state_sync;

pub use clients::receipt;
