//! The past of a range of keys: its rows after any block, and its changes between two blocks.
//!
//! Both are derived from requests and their results, and nothing is executed. [`changes_in`] reads one block. A replica finds the
//! last change of each key through its [`Index`]; a reader without a database gathers them in [`Latest`].
//! `docs/internals/past.md` has the rules.

mod change;
mod index;
mod latest;
mod selection;

pub use change::{Cause, Change, Changed, Origin, Place, changes_in};
pub use index::{Index, Step};
pub use latest::Latest;
pub use selection::{Cursor, Moment, Page, Selection};
