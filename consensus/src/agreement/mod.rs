//! How replicas decide which batch comes next.
//!
//! [`engine`] defines the interface between an agreement protocol and everything else. [`replica`] runs an engine and holds back
//! each effect until the records that it depends on are durable. The engines are [`pbft`] and [`tendermint`], which share
//! [`byzantine`], and [`raft`]. All engines take their requests from [`requests`], and learn of their connections through
//! [`links`], and `downlink` tells them a slow transfer from silence.
//! `successors` decides by the peers' [`candidacy`] when a leader yields, and to whom.
//! `checkpoint_lag` slows them down when checkpoints fall behind, and `marks` decides when they ask for one.
//! [`installation`] decides when an engine that is far behind asks for a state. [`statements`] are what replicas sign, and
//! [`evidence`] proves that a replica signed one that no correct replica signs. [`journaled`] reads what the journals of stopped
//! replicas hold beyond a ledger. [`lost_journals`] is the order to continue after too many journals were lost. `verifier` checks the
//! signatures of clients.

pub mod byzantine;
pub mod candidacy;
mod checked_bundles;
mod checkpoint_lag;
mod downlink;
pub mod engine;
pub mod evidence;
pub mod installation;
pub mod journaled;
pub mod links;
pub mod lost_journals;
pub(crate) mod marks;
pub mod pbft;
pub mod raft;
pub mod replica;
pub mod requests;
mod round_trips;
pub mod statements;
mod successors;
pub mod tendermint;
pub mod verifier;
