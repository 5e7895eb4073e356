//! The archive of a ledger: its blocks and some of its states, in a folder or a bucket that need not be trusted.
//!
//! A replica's [`Archiver`] writes it. An [`Archive`] reads it with the genesis alone, and returns only what that proves.
//! `docs/internals/archive.md` has the rules, and `docs/reference/formats.md` the bytes.
//!
//! Every function here blocks, so an asynchronous program has to call it on a thread of its own.

mod archiver;
mod error;
mod layout;
mod marker;
mod past;
mod reading;
mod receipt;
mod segment;
mod store;
mod verify;

pub use archiver::{Archiver, Schedule, SharedStatus};
pub use error::{ArchiveError, Cause};
pub use marker::{init, resume};
pub use reading::{Archive, Listed};
pub use segment::{ProvenSegment, Segment};
pub use store::{Access, Stop, Store};
pub use verify::{Bookmark, Verified, verify};
