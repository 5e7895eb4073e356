//! Deterministic clusters in memory. Each replica is a `ReplicaHost` over an engine, a
//! journal that loses what was not synced, and a ledger that executes by hashing.
//!
//! Every message crosses `encode` and `decode`. Time is simulated; one seed gives one run.

#![allow(dead_code, unreachable_pub, reason = "each test binary uses its own part of the harness")]

pub mod cluster;
pub mod driver;
pub mod fixture;
pub mod forge;
pub mod governance;
pub mod ledger;
pub mod script;
pub mod start;

pub use ledger::Ledger;
