//! The archive of a ledger: its blocks and some of its states, in a folder or a bucket that need not be trusted.
//!
//! A replica's [`Archiver`] writes it. An [`Archive`] reads it with the genesis alone, and returns only what that proves.
//! Both reach it through a [`Store`]. `docs/internals/archive.md` has the rules, and `docs/reference/formats.md` the bytes.
//!
//! Every function here blocks, so an asynchronous program has to call it on a thread of its own.
//!
//! This crate is internal to Conclave, and changes freely between releases.

mod archiver;
mod error;
mod layout;
mod marker;
mod memory;
mod origins;
mod past;
mod reader;
mod receipt;
mod segment;
mod states;
mod store;
mod verify;

pub use archiver::{Archiver, Flush, Schedule, SharedStatus, last_request};
pub use error::{ArchiveError, Cause};
pub use marker::{ArchivePresence, find, init};
pub use memory::{CheckedBounds, Memory};
pub use reader::{Archive, ListedObject};
pub use segment::{ProvenSegment, Segment};
pub use states::ReplayBlock;
pub use store::{Access, StopSignal, Store};
pub use verify::{Bookmark, PriorKnowledge, Verified, verify};
