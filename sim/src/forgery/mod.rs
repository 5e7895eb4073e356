//! False receipts and replies, which need no running attacker. Checks and clients show them to the verifiers.

pub mod former_members;
pub mod receipt_tamperer;
