//! The agreement protocols: how replicas decide which batch comes next.
//!
//! Start with two types. The trait [`Engine`](engine::Engine) is the interface between a protocol and everything else: inputs go
//! in, and effects come out. The [`DurabilityGate`](durability_gate::DurabilityGate) holds back each effect until the records
//! that it depends on are durable. Then read one engine: [`pbft`] or [`tendermint`], which share [`byzantine`], or [`raft`].
//!
//! | all engines share | for |
//! |---|---|
//! | [`requests`] | the queues of clients' requests |
//! | [`request_verifier`] | the signatures of clients |
//! | [`links`], `downlink` | their connections, and telling a slow transfer from silence |
//! | `successors` | when a leader yields, and to whom |
//! | `checkpoint_lag`, `early_checkpoints` | slowing down when checkpoints fall behind, and when to ask for one |
//! | [`state_transfer_policy`] | when an engine that is far behind asks for a state |
//! | [`journaled`] | what the journals of stopped replicas hold beyond a ledger |
//! | [`lost_journals`] | the order to continue after too many journals were lost |
//!
//! "OSDI'99 §x" cites Castro and Liskov, "Practical Byzantine Fault Tolerance".
//!
//! This crate is internal to Conclave, and changes freely between releases. Programs use `conclave-client-lib`.

#![warn(missing_docs)]

pub mod byzantine;
mod checked_bundles;
mod checkpoint_lag;
mod downlink;
pub mod durability_gate;
pub(crate) mod early_checkpoints;
pub mod engine;
pub mod journaled;
pub mod links;
pub mod lost_journals;
pub mod pbft;
pub mod raft;
pub mod request_verifier;
pub mod requests;
mod round_trips;
pub mod state_transfer_policy;
mod successors;
pub mod tendermint;
