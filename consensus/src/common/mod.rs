//! The types and rules that all other folders share. Nothing here imports from them.
//!
//! [`types`] has the numbers and identifiers, and [`message`] the requests, batches and blocks, which [`wire`] encodes.
//! [`membership`] names the replicas and clients of a cluster, and [`quorum`] says how many replicas have to agree. The
//! membership changes from epoch to epoch: [`epoch_ends`] keeps how the newest epochs ended, and [`epoch_chain`] proves
//! the members of an epoch from those of genesis. [`authorize`] says what a client may do, and [`outcome`] what it is
//! told. [`allowance`] limits rates, and [`generations`] bounds caches.

pub mod allowance;
pub mod authorize;
pub mod epoch_chain;
pub mod epoch_ends;
pub mod generations;
pub mod membership;
pub mod message;
pub mod outcome;
pub mod quorum;
pub mod types;
pub mod wire;
