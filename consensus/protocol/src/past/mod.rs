//! The past of a range of keys, as a client asks for it: a [`Selection`] names it, and a [`Page`] has its [`Change`]s.

mod change;
mod selection;

pub use change::{Change, ChangeCause, ChangeOrigin, ChangePlace};
pub use selection::{Cursor, Moment, Page, Selection};
