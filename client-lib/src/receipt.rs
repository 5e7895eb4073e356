//! Verifies receipts and proofs of values, offline, with nothing but the [genesis](crate::home::load_genesis).
//!
//! [`AnyReceipt`] reads a file of any version, and returns the [`Facts`] that it proves. [`EndorsedReceipt`] also checks a
//! [`Demand`] for more signers.

pub use conclave_protocol::receipt::{
    AnyReceipt, CertifiedReceipt, Demand, DemandError, EndorsedReceipt, Facts, Receipt,
    ReceiptError, RequestFacts, SignerCount, ValueFacts, ValueProof, VerifiedReceipt,
};
