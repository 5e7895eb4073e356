//! The programs of a Conclave client: the command `conclave`, with its gateway, console and benchmark, and the
//! demonstration.
//!
//! The client library is the crate [`conclave_client_lib`], whose front page is its guide. This crate re-exports all of
//! it, so `conclave_client::Client` and `conclave_client_lib::Client` are the same type.

#![warn(missing_docs)]

pub mod cli;

pub use conclave_client_lib::*;
