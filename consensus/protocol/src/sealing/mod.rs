//! Values that only chosen organizations can read: the client's side, without IO.
//!
//! Rivals run the replicas, and even a refused request stays in its block. So only the client can prevent a leak, and it sends
//! nothing unless it can encrypt. A [`Keyring`] has what a client knows of the seals, says what it still has to read, and encrypts
//! and decrypts. [`Keyring::check_outgoing`] decides what may be sent.
//! An owner prepares a change of the recipients as a [`Draft`]. The caller brings the randomness, reads from the
//! cluster and keeps the files.
//!
//! `announced_seals` decides whether the keyring's list is current, and a
//! [`Disclosure`](super::receipt::Disclosure) proves one value to a third party. [`inputs`] are sealed values in calls of
//! applications.

#[cfg(not(target_arch = "wasm32"))]
mod draft;
mod error;
pub mod inputs;
#[cfg(not(target_arch = "wasm32"))]
mod keyring;
#[cfg(not(target_arch = "wasm32"))]
mod outgoing;
#[cfg(test)]
mod tests;

#[cfg(not(target_arch = "wasm32"))]
pub use draft::Draft;
pub use error::{SealCause, SealError};
#[cfg(not(target_arch = "wasm32"))]
pub use keyring::Keyring;
#[cfg(not(target_arch = "wasm32"))]
pub use outgoing::{Outgoing, Readers, Withheld};

/// A source of bytes that nobody can predict.
pub type Entropy<'a> = &'a mut dyn FnMut() -> [u8; 32];
