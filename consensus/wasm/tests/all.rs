//! The tests of modules, in one program, because each program has to be linked.
#![allow(clippy::unwrap_used, reason = "a test stops at surprises")]

mod checker;
mod examples;
mod fuel;
mod invoices;
mod runs;
mod support;
mod version_4;
