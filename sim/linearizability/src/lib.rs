//! Checks whether what clients saw is linearizable. The simulator and the tests of real processes both use it.
//!
//! Start with two types. A [`History`](history::History) records each [`Operation`](history::Operation) of a run, and
//! [`linearizable::check`] searches for an order that explains them.
//!
//! This crate is internal to Conclave, and changes freely between releases.

pub mod history;
pub mod linearizable;
