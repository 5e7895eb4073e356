//! The Rust code that the user documentation of release 0.8 shows, with that release's import paths. It only has to compile.
//!
//! These files stand for users' programs, so a change to the libraries must not edit them. The exception is a break whose upgrade
//! step is in `CHANGELOG.md`. `simulation.rs` needs the feature `simulation`, so it is a module of the simulator's tests.
#![expect(dead_code, reason = "nothing runs this code")]
#![allow(clippy::wildcard_enum_match_arm, reason = "users match only the kinds that they handle")]

mod application;
mod client;
mod coordination;
mod guide;
mod node;
