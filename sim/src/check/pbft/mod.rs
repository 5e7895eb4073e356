//! The rules about what each correct replica of PBFT may send. Agreement follows from them, and they break long before two ledgers
//! differ.
//!
//! The checks do not see the messages of liars, and count them as if they had sent whatever was needed.

pub(crate) mod journal;
pub(crate) mod phases;
pub(crate) mod view_changes;
