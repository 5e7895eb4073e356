//! The client's decisions about secrets, beyond those of its [`Keyring`](conclave_protocol::sealing::Keyring).
//!
//! A [`SealOwner`] decides whom an owner trusts with a seal or a key. [`decryption`] decides what a reader can open, and what it
//! has to read first.

pub mod decryption;
mod owner;
#[cfg(test)]
mod tests;

pub use owner::{SealOwner, descends};
