//! The past of a range of keys: its rows after any block, and its changes between two blocks.
//!
//! Both are derived from requests and their results, and nothing is executed. [`changes_in`] reads one block. A replica finds the
//! last change of each key through its [`Index`]; a reader without a database gathers them in [`Latest`].
//! `docs/internals/past.md` has the rules.

mod block_changes;
mod index;
mod latest;

pub use block_changes::{Changed, changes_in};
pub use index::{Index, IndexStep, Scanned};
pub use latest::Latest;
