//! The programs of a Conclave client: the command `conclave`, with its gateway, console and benchmark, and the
//! demonstration.
//!
//! Start with [`cli::run`]. It parses the arguments into a `Command`, which does its work through a [`Client`] and reports
//! an error as a `Failure` with an exit code.
//!
//! The client library is the crate [`conclave_client_lib`], whose front page is its guide. This crate re-exports all of
//! it, so `conclave_client::Client` and `conclave_client_lib::Client` are the same type.
//!
//! Apart from those re-exports, this crate is internal to Conclave, and changes freely between releases.

#![warn(missing_docs)]

pub mod cli;

pub use conclave_client_lib::*;
