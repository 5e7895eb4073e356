//! The past of a range of keys, as a client asks for it: a [`Selection`] names it, and a [`Page`] has its [`Change`]s. For an
//! extract, a [`Scope`] names it, and voters sign a [`PageStatement`] for each page.

mod change;
mod scope;
mod selection;

pub use change::{Change, ChangeCause, ChangeOrigin, ChangePlace};
pub use scope::{Edge, PageStatement, Scope};
pub use selection::{Cursor, Moment, Page, Selection};
