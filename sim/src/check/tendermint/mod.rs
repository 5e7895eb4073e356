//! The rules that each correct replica of Tendermint keeps by itself. Agreement follows from them, and they break long
//! before two ledgers differ.

pub(super) mod journal;
pub(super) mod locks;
pub(super) mod rounds;
pub(crate) mod starvation;
pub(crate) mod steps;
