//! The commands that browse the ledger, and that fetch and check receipts, tokens and evidence.

mod archived;
pub(crate) mod block;
pub(crate) mod browsing;
mod document;
pub(super) mod evidence;
mod extract;
pub(super) mod facts;
pub(crate) mod history;
mod period;
pub(crate) mod receipt;
pub(crate) mod receipt_check;
mod receipt_endorse;
mod receipt_get;
pub(crate) mod receipt_reading;
pub(super) mod summary;
pub(crate) mod token;
