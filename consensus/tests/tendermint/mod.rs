//! Tests of the Tendermint engine.

#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test stops at surprises"
)]

mod decoding;
mod full_window;
mod golden;
mod peers;
mod slow_ledger;
