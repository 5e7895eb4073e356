//! How replicas decide which batch comes next.
//!
//! [`engine`] defines the interface between an agreement protocol and everything else. [`replica`] runs an engine and
//! holds back each effect until the records that it depends on are durable. There are two engines, [`pbft`] and
//! [`raft`]; both take the requests that they order from [`requests`], and slow down by
//! `checkpoint_lag`. The membership changes from epoch to epoch:
//! [`epoch_ends`] keeps how the newest epochs ended, and [`epoch_chain`] proves the members of an epoch from those of
//! genesis. [`evidence`] proves that a replica signed something that no correct replica signs. [`journaled`]
//! reads what the journals of stopped replicas hold beyond a ledger.

mod checkpoint_lag;
pub mod engine;
pub mod epoch_chain;
pub mod epoch_ends;
pub mod evidence;
pub mod journaled;
pub mod pbft;
pub mod raft;
pub mod replica;
pub mod requests;
