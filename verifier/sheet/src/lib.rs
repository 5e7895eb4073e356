//! Lays out the ledger's rows as a spreadsheet. Exports, the console and the verifiers of extracts all use this crate, so that
//! they make the same sheet.
//!
//! Start with three types. A [`Sheet`] is a CSV file in the making. A [`DecodedChange`] has the cells for a row's author and
//! time, and a [`Flaw`] says what a row lacks.
//!
//! This crate is internal to Conclave, and changes freely between releases.
#![warn(missing_docs)]

mod change;
pub mod escapes;
mod flaw;
mod sheet;

pub use change::{DecodedChange, decode_event};
pub use flaw::{Flaw, HIDDEN};
pub use sheet::*;
