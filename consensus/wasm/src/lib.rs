//! Applications as WebAssembly modules.
//!
//! Start with two types. A [`Module`] is an application that is ready to run, and a [`BadModule`] says why bytes are not one.
//!
//! `check` validates a module against the [`limits`], `meter` inserts the fuel counter, and the interpreter wasmi translates
//! the result. Each run then gets a fresh instance, whose `imports` lead to the same [`State`](conclave_application::State)
//! that native code has. Whether a module is accepted, and how much fuel it uses, do not depend on the interpreter's release.
//!
//! `docs/internals/modules.md` has the interface, and the rules with their reasons.
//!
//! This crate is internal to Conclave, and changes freely between releases.

mod imports;
pub mod limits;
mod meter;
mod module;
pub mod price;
mod renumber;
mod validation;

pub use module::{LoadError, Module, RuntimeError};
pub use renumber::with_fixed_versions;
pub use validation::BadModule;

use conclave_crypto::digest::Digest;
use sha2::{Digest as _, Sha256};

/// The plain SHA-256 of a module, as `sha256sum` prints it.
#[must_use]
pub fn digest(module: &[u8]) -> Digest {
    Digest::from_bytes(Sha256::digest(module).into())
}
